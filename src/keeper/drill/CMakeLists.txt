find_package(CURL REQUIRED)
engram_library(drill DEPS base net rpc client yaml bundle catalog capture restore EXTERNAL engram_proto nlohmann_json::nlohmann_json CURL::libcurl OpenSSL::Crypto TEST_DEPS test_support)
