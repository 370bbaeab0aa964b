engram_library(capture DEPS base text client snapshot vault catalog events ledger depot EXTERNAL engram_proto
                   TEST_DEPS test_support)
target_link_libraries(capture PRIVATE web)
