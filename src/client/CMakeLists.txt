# Calls go through grpc++'s generic stub, so the library needs the messages but not the generated stubs.
find_package(PkgConfig REQUIRED)
pkg_check_modules(CLIENT_GRPCPP REQUIRED IMPORTED_TARGET grpc++)
engram_library(client DEPS base x509 EXTERNAL engram_proto PkgConfig::CLIENT_GRPCPP)
