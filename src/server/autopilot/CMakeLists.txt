foreach(library space repair replace)
  add_subdirectory(${library})
endforeach()
