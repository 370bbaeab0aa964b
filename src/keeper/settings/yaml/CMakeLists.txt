set(ENGRAM_MOSTLY_WAITS ON)
find_package(yaml-cpp REQUIRED)
engram_library(yaml DEPS base EXTERNAL yaml-cpp)
