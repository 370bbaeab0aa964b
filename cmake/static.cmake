# What the released programs link statically; docs/decisions/0080-programs-bring-their-libraries.md says why the rest is shared.
#
# The archives come before the shared libraries that the layers name. mold takes a symbol from the first library that has it, wherever the
# reference is, and --as-needed then drops the shared ones. Unit tests and the other presets link the shared libraries, which is faster.
if(NOT MOLD OR NOT CMAKE_BUILD_TYPE STREQUAL "Release")
  return()
endif()

function(engram_link_statically program)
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
