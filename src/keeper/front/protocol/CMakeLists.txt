set(ENGRAM_MOSTLY_WAITS ON)
engram_library(protocol DEPS net agent EXTERNAL engram_proto nlohmann_json::nlohmann_json)
