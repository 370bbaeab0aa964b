engram_library(api DEPS base net rpc mvcc lease auth cluster peer member EXTERNAL engram_proto)
