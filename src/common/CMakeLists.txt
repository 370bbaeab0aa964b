foreach(library base x509 net rpc client web)
  add_subdirectory(${library})
endforeach()
