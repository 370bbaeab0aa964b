set(ENGRAM_MOSTLY_WAITS ON)
engram_library(repair DEPS base wal raft net mvcc cluster snapshot member api EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS test_support)
