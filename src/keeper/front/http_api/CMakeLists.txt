set(ENGRAM_MOSTLY_WAITS ON)
engram_library(http_api DEPS net agent ops EXTERNAL engram_proto nlohmann_json::nlohmann_json TEST_DEPS test_support)
target_compile_definitions(http_api PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
