set(ENGRAM_MOSTLY_WAITS ON)
engram_library(repository DEPS base text vault stores config catalog events ledger depot
               EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
target_compile_definitions(repository PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
