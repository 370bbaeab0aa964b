foreach(library vault stores events catalog ledger depot repository maintenance)
  add_subdirectory(${library})
endforeach()
