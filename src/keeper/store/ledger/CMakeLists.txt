engram_library(ledger DEPS base vault stores catalog EXTERNAL nlohmann_json::nlohmann_json simdjson::simdjson
                      absl::flat_hash_map absl::flat_hash_set absl::inlined_vector TEST_DEPS stores_testing test_support)
engram_benchmark(ledger_benchmark ledger_benchmark.cc ledger)
