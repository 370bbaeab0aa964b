set(ENGRAM_MOSTLY_WAITS ON)
engram_library(protect DEPS base text config kube engine provision recover EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS test_support)
