set(ENGRAM_MOSTLY_WAITS ON)
engram_library(agent DEPS bundle capture repository restore maintenance mvcc EXTERNAL absl::strings engram_proto nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
target_compile_definitions(agent PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
