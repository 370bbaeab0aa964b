engram_library(catalog DEPS base EXTERNAL absl::function_ref absl::hash)
