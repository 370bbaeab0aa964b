foreach(library capture bundle agent)
  add_subdirectory(${library})
endforeach()
