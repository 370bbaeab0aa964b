# The interface definitions of the client API, wire-identical to etcd 3.7, and of what the keeper speaks besides.
#   engram_proto        messages, include as "proto/rpc.pb.h"
set(PROTOS kv auth rpc internal lock election health keeper kms engram)
set(gen ${CMAKE_CURRENT_BINARY_DIR}/gen)
file(MAKE_DIRECTORY ${gen}/proto)

if(ENGRAM_SANITIZE)
  add_compile_options(-O0)
endif()

set(sources)
foreach(p ${PROTOS})
  add_custom_command(
    OUTPUT ${gen}/proto/${p}.pb.cc ${gen}/proto/${p}.pb.h
    COMMAND protobuf::protoc --cpp_out=${gen} -I ${CMAKE_SOURCE_DIR} ${CMAKE_SOURCE_DIR}/proto/${p}.proto
    DEPENDS ${p}.proto)
  list(APPEND sources ${gen}/proto/${p}.pb.cc)
endforeach()
add_library(engram_proto STATIC ${sources})
target_include_directories(engram_proto SYSTEM PUBLIC ${gen})
target_link_libraries(engram_proto PUBLIC protobuf::libprotobuf)
