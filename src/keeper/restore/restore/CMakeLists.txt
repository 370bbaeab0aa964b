engram_library(
    restore DEPS base text snapshot vault stores bundle catalog events ledger capture repository maintenance EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
