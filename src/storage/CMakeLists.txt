foreach(library wal bolt mvcc cluster snapshot)
  add_subdirectory(${library})
endforeach()
