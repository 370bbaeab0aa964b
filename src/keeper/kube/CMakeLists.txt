foreach(library apiserver kube changes undelete)
  add_subdirectory(${library})
endforeach()
