set(ENGRAM_MOSTLY_WAITS ON)
engram_library(x509 DEPS base EXTERNAL OpenSSL::Crypto)
