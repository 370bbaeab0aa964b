foreach(library recover)
  add_subdirectory(${library})
endforeach()
