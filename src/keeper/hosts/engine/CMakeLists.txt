set(ENGRAM_MOSTLY_WAITS ON)
engram_library(
  engine
  DEPS base text client yaml config bundle catalog capture restore kube
  EXTERNAL engram_proto nlohmann_json::nlohmann_json
  TEST_DEPS test_support)
