set(ENGRAM_MOSTLY_WAITS ON)
engram_library(maintenance DEPS repository EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
