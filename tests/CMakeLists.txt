foreach(part support fuzz sim sim/keeper integration interop/stores)
  add_subdirectory(${part})
endforeach()
