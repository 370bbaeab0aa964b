set(ENGRAM_MOSTLY_WAITS ON)
find_package(CURL REQUIRED)
engram_library(web DEPS base EXTERNAL CURL::libcurl OpenSSL::SSL)
target_link_libraries(web PRIVATE x509)
