set(ENGRAM_MOSTLY_WAITS ON)
engram_library(undelete DEPS base text yaml kube EXTERNAL absl::strings nlohmann_json::nlohmann_json)
target_link_libraries(undelete PRIVATE web apiserver)
