engram_library(snapshot DEPS base wal bolt cluster mvcc EXTERNAL absl::function_ref absl::any_invocable TEST_DEPS test_support)
