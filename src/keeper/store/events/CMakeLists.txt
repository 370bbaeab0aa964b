engram_library(events DEPS base EXTERNAL absl::statusor absl::function_ref TEST_DEPS engram_proto)
