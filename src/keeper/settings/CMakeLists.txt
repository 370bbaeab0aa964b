foreach(library text yaml config)
  add_subdirectory(${library})
endforeach()
