engram_library(member DEEP_TESTS SUBFOLDERS DEPS base wal raft mvcc lease auth cluster peer EXTERNAL engram_proto TEST_DEPS test_support)
