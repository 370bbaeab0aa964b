engram_library(cluster DEPS base)
