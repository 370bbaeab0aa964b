set(ENGRAM_MOSTLY_WAITS ON)
engram_library(repository DEPS base text client vault stores config catalog events ledger depot capture
               EXTERNAL engram_proto nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
target_compile_definitions(repository PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
