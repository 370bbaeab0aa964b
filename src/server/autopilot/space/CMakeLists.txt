engram_library(space DEPS base net mvcc cluster peer member EXTERNAL engram_proto TEST_DEPS test_support)
