engram_library(mvcc DEPS base bolt EXTERNAL absl::btree absl::flat_hash_map absl::flat_hash_set absl::inlined_vector absl::function_ref absl::any_invocable TEST_DEPS test_support zstd)

engram_benchmark(key_index_benchmark key_index_benchmark.cc mvcc benchmark::benchmark_main)
engram_benchmark(store_benchmark store_benchmark.cc mvcc)
