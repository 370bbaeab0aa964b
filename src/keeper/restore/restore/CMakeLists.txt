engram_library(
    restore DEPS base text snapshot vault stores bundle catalog events ledger capture repository EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS maintenance stores_testing test_support)
