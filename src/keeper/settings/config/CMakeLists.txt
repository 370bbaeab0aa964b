set(ENGRAM_MOSTLY_WAITS ON)
engram_library(config DEPS base text vault yaml)
