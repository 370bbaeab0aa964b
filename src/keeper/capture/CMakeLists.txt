find_package(CURL REQUIRED)
engram_library(capture DEPS base text client snapshot vault catalog events ledger EXTERNAL engram_proto CURL::libcurl
                   TEST_DEPS test_support)
