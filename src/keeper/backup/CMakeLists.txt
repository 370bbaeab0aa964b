foreach(library capture bundle imports agent)
  add_subdirectory(${library})
endforeach()
