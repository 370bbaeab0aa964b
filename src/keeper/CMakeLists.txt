# The backup keeper: libraries of its own, in the order of their layers. Each may use what stands above it.
foreach(part text vault stores yaml config bundle catalog events ledger depot capture repository restore maintenance drill
             kube changes undelete recover agent protocol ops history dashboard http_api service)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()
