# Calls go through grpc++'s generic stub, so the library needs the messages but not the generated stubs.
# Not through pkg-config, which takes half a minute to walk Abseil's dependencies.
foreach(name grpc++ grpc gpr)
  find_library(ENGRAM_LIB_${name} ${name} REQUIRED)
  list(APPEND grpc_libraries ${ENGRAM_LIB_${name}})
endforeach()
engram_library(client DEPS base x509 net EXTERNAL engram_proto ${grpc_libraries} absl::synchronization OpenSSL::SSL)
