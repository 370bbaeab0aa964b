foreach(library ops history report protocol http_api dashboard service)
  add_subdirectory(${library})
endforeach()
