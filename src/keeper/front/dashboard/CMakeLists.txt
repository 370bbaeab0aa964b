set(ENGRAM_MOSTLY_WAITS ON)
find_file(ENGRAM_DYGRAPHS dygraph.min.js PATHS /usr/share/javascript/dygraphs REQUIRED)
engram_library(dashboard DEPS base net text vault config ops history EXTERNAL nlohmann_json::nlohmann_json TEST_DEPS test_support)
target_link_libraries(dashboard PRIVATE web)

# The browser's files are compiled into the program.
file(GLOB web_files CONFIGURE_DEPENDS web/*)
set(embedded ${CMAKE_CURRENT_BINARY_DIR}/web_files.cc)
add_custom_command(OUTPUT ${embedded} DEPENDS embed.cmake ${web_files} ${ENGRAM_DYGRAPHS} VERBATIM
                   COMMAND ${CMAKE_COMMAND} -DOUTPUT=${embedded} "-DFILES=${web_files};${ENGRAM_DYGRAPHS}" -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake)
target_sources(dashboard PRIVATE ${embedded})
