foreach(library ops history protocol http_api dashboard service)
  add_subdirectory(${library})
endforeach()
