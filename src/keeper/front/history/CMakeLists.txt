engram_library(history DEPS ops kube changes undelete EXTERNAL engram_proto nlohmann_json::nlohmann_json)
