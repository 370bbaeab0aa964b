# Every build looks up the commit, and commit.cc is rewritten only when it changed. So a new commit recompiles that one file and relinks the programs.
set(commit_source ${CMAKE_CURRENT_BINARY_DIR}/commit.cc)
add_custom_target(find_commit
  COMMAND ${CMAKE_COMMAND} -DSOURCE_DIR=${PROJECT_SOURCE_DIR} -DOUTPUT=${commit_source} -P ${PROJECT_SOURCE_DIR}/cmake/commit.cmake
  BYPRODUCTS ${commit_source}
  COMMENT "Looking up the commit"
  VERBATIM)

engram_include_root(build_info root)
add_library(build_info STATIC build_info.cc ${commit_source})
add_dependencies(build_info find_commit)
target_include_directories(build_info PUBLIC ${root})
target_compile_definitions(build_info PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
target_compile_options(build_info PRIVATE ${ENGRAM_WARNINGS})
