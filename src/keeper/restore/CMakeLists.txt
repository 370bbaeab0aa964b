foreach(library restore drill)
  add_subdirectory(${library})
endforeach()
