set(ENGRAM_MOSTLY_WAITS ON)
find_package(LibArchive REQUIRED)
# Whoever links bundle links it as well, from any folder.
set_target_properties(LibArchive::LibArchive PROPERTIES IMPORTED_GLOBAL TRUE)
engram_library(bundle DEPS base text client yaml EXTERNAL engram_proto LibArchive::LibArchive OpenSSL::Crypto)
