engram_library(api DEPS base net rpc mvcc lease auth cluster peer member space EXTERNAL engram_proto)
