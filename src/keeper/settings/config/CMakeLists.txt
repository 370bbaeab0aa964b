engram_library(config DEPS base text vault yaml)
