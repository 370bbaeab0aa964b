engram_library(service DEPS net agent changes ops history dashboard http_api)
