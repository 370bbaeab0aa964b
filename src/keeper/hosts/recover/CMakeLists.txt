set(ENGRAM_MOSTLY_WAITS ON)
engram_library(
  recover
  DEPS engine provision base text web client snapshot vault yaml config bundle catalog capture repository restore drill apiserver kube undelete
  EXTERNAL engram_proto nlohmann_json::nlohmann_json
  TEST_DEPS test_support)
