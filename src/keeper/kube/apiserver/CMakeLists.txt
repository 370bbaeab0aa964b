set(ENGRAM_MOSTLY_WAITS ON)
engram_library(apiserver DEPS base web text EXTERNAL nlohmann_json::nlohmann_json)
