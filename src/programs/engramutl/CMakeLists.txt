# The command tree, the flags and the text forms are engramctl's; none of them knows a network.
add_library(engramutl_cli STATIC ../engramctl/command.cc ../engramctl/flags.cc ../engramctl/text.cc)
target_include_directories(engramutl_cli PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/../engramctl)
target_link_libraries(engramutl_cli PUBLIC base)
engram_compile(engramutl_cli)

set(ENGRAM_MOSTLY_WAITS ON)
# The snapshot commands, which engramctl offers too.
add_library(engramutl_snapshot STATIC invocation.cc print.cc snapshot.cc)
target_include_directories(engramutl_snapshot INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(engramutl_snapshot PUBLIC engramutl_cli PRIVATE snapshot)
engram_compile(engramutl_snapshot)

add_executable(engramutl main.cc check.cc completion.cc defrag.cc hashkv.cc migrate.cc)
target_include_directories(engramutl PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(engramutl PRIVATE engramutl_snapshot snapshot member)
target_compile_definitions(engramutl PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
engram_compile(engramutl)
