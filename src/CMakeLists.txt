# One folder, one library, one job. The order is the order of the layers: each may use only what stands above it.
foreach(layer base wal raft bolt x509 net rpc client web mvcc cluster snapshot lease auth peer member space api repair replace keeper programs)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${layer}/CMakeLists.txt)
    add_subdirectory(${layer})
  endif()
endforeach()
