engram_library(config DEPS base vault yaml)
