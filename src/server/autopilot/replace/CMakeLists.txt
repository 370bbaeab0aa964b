set(ENGRAM_MOSTLY_WAITS ON)
engram_library(replace DEPS base wal net cluster lease member TEST_DEPS test_support)
