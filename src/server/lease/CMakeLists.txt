engram_library(lease DEPS base mvcc EXTERNAL absl::flat_hash_map absl::flat_hash_set absl::any_invocable)
