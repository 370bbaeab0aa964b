foreach(library raft peer lease auth member api)
  add_subdirectory(${library})
endforeach()
add_subdirectory(autopilot)
