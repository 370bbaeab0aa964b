engram_library(bolt DEPS base EXTERNAL absl::any_invocable absl::cord absl::function_ref TEST_DEPS test_support zstd)
