set(ENGRAM_MOSTLY_WAITS ON)
engram_library(drill DEPS base web net rpc client apiserver yaml bundle catalog capture restore EXTERNAL engram_proto nlohmann_json::nlohmann_json OpenSSL::Crypto TEST_DEPS test_support)
