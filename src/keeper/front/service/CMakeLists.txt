set(ENGRAM_MOSTLY_WAITS ON)
engram_library(service DEPS net web agent changes ops history dashboard http_api)
