set(ENGRAM_MOSTLY_WAITS ON)
engram_library(
  switchover
  DEPS base text web client bundle apiserver kube engine provision recover
  EXTERNAL engram_proto nlohmann_json::nlohmann_json
  TEST_DEPS test_support)
