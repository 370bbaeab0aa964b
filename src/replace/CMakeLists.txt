engram_library(replace DEPS base wal net cluster member TEST_DEPS test_support)
