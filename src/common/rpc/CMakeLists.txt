find_package(ZLIB REQUIRED)
engram_library(rpc DEPS net base EXTERNAL ZLIB::ZLIB absl::flat_hash_map)

engram_benchmark(echo_benchmark echo_benchmark.cc rpc)
