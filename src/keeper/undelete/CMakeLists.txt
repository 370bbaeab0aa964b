find_package(CURL REQUIRED)
engram_library(undelete DEPS base text yaml kube EXTERNAL absl::strings nlohmann_json::nlohmann_json CURL::libcurl)
