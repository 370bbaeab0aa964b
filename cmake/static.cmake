# What the released programs link statically; docs/decisions/0080-programs-bring-their-libraries.md says why the rest is shared.
#
# The archives come before the shared libraries that the layers name. mold takes a symbol from the first library that has it, wherever the
# reference is, and --as-needed then drops the shared ones. Unit tests and the other presets link the shared libraries, which is faster.
if(NOT MOLD OR NOT CMAKE_BUILD_TYPE STREQUAL "Release")
  return()
endif()

# Of the copies of an inline function, mold keeps the first. So the fully optimised libraries go before all else, or their calls of
# std::string and the like would run code that was compiled at -Og.
function(engram_link_optimized_first program)
  set(waiting ${program})
  set(seen)
  while(waiting)
    list(POP_FRONT waiting target)
    if(NOT TARGET ${target} OR target IN_LIST seen)
      continue()
    endif()
    list(APPEND seen ${target})
    get_property(used TARGET ${target} PROPERTY LINK_LIBRARIES)
    list(APPEND waiting ${used})
    get_property(options TARGET ${target} PROPERTY COMPILE_OPTIONS)
    get_property(type TARGET ${target} PROPERTY TYPE)
    get_property(imported TARGET ${target} PROPERTY IMPORTED)
    if(type STREQUAL "STATIC_LIBRARY" AND NOT imported AND NOT "-Og" IN_LIST options)
      target_link_options(${program} PRIVATE $<TARGET_FILE:${target}>)
    endif()
  endwhile()
endfunction()

function(engram_link_statically program)
  engram_link_optimized_first(${program})
  foreach(name ${ARGN})
    file(GLOB archives ${CMAKE_SYSROOT}/usr/lib/${CMAKE_LIBRARY_ARCHITECTURE}/lib${name}.a)
    if(NOT archives)
      message(FATAL_ERROR "no lib${name}.a: run scripts/bootstrap")
    endif()
    target_link_libraries(${program} PRIVATE ${archives})
  endforeach()
  target_link_options(${program} PRIVATE LINKER:--as-needed,--gc-sections,--exclude-libs=ALL,-z,now)
  # An ELF note, from which packaging/libraries.py lists their licences and versions.
  string(JOIN " " names ${ARGN})
  target_link_options(${program} PRIVATE "-Wl,--package-metadata={\"archives\":\"${names}\"}")
endfunction()

set(grpc grpc++ grpc gpr upb address_sorting re2 cares protobuf)
engram_link_statically(engram absl_* protobuf nghttp2 z yaml crypt)
engram_link_statically(engramctl absl_* ${grpc} nghttp2 z)
engram_link_statically(engramutl absl_* protobuf nghttp2 z crypt)
# libcurl loads zlib, zstd, nettle and nghttp2 anyway.
engram_link_statically(engram-keeper absl_* ${grpc} yaml-cpp pugixml sodium archive bz2 lzma xxhash)
target_link_libraries(engram-keeper PRIVATE -lnettle -lz)
