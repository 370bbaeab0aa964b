engram_library(raft DEPS base)
