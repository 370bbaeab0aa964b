engram_library(x509 DEPS base EXTERNAL OpenSSL::Crypto)
