set(ENGRAM_MOSTLY_WAITS ON)
# The command tree and the flags are engramctl's; neither knows a network.
file(GLOB sources CONFIGURE_DEPENDS *.cc)
add_executable(engram-keeper ${sources})
target_include_directories(engram-keeper PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(engram-keeper PRIVATE engramutl_cli ops history report service dashboard bundle drill restore member config net nlohmann_json::nlohmann_json)
target_compile_definitions(engram-keeper PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
engram_compile(engram-keeper)
