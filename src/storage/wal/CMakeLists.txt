engram_library(wal DEPS base TEST_DEPS test_support)
