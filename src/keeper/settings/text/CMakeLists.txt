engram_library(text DEPS base EXTERNAL absl::function_ref absl::strings)
