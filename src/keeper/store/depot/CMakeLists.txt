set(ENGRAM_MOSTLY_WAITS ON)
engram_library(depot DEPS base vault stores catalog ledger TEST_DEPS stores_testing test_support)
