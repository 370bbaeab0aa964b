foreach(library kube changes undelete)
  add_subdirectory(${library})
endforeach()
