set(ENGRAM_MOSTLY_WAITS ON)
engram_library(report DEPS ops EXTERNAL absl::int128 nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
