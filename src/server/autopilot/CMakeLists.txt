foreach(library space repair replace pods)
  add_subdirectory(${library})
endforeach()
