foreach(program build_info engram engramctl engramutl keeper)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${program}/CMakeLists.txt)
    add_subdirectory(${program})
  endif()
endforeach()

# Only the executables link it, so that a new commit relinks no unit test.
foreach(program engram engramctl engramutl engram-keeper)
  target_link_libraries(${program} PRIVATE build_info)
endforeach()

foreach(program engram engramctl engram-keeper)
  target_sources(${program} PRIVATE resolver_settings.cc)
endforeach()
