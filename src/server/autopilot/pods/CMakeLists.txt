set(ENGRAM_MOSTLY_WAITS ON)
engram_library(pods DEPS base wal net cluster auth member replace EXTERNAL engram_proto nlohmann_json::nlohmann_json TEST_DEPS test_support)
