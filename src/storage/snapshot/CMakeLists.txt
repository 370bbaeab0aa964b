engram_library(snapshot DEPS base wal bolt cluster mvcc EXTERNAL absl::function_ref absl::any_invocable absl::flat_hash_map absl::flat_hash_set
                       TEST_DEPS test_support)
