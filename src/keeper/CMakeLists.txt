foreach(wing settings store backup restore kube hosts front)
  add_subdirectory(${wing})
endforeach()
