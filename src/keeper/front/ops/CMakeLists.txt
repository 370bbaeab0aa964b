set(ENGRAM_MOSTLY_WAITS ON)
engram_library(ops DEPS repository restore maintenance imports drill kube changes undelete recover provision protect switchover agent protocol EXTERNAL absl::cord engram_proto nlohmann_json::nlohmann_json TEST_DEPS stores_testing test_support)
target_compile_definitions(ops PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
