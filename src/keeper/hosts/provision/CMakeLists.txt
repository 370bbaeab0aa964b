set(ENGRAM_MOSTLY_WAITS ON)
engram_library(provision DEPS base text web x509 config stores repository kube bundle engine EXTERNAL LibArchive::LibArchive nlohmann_json::nlohmann_json TEST_DEPS test_support)
