set(ENGRAM_MOSTLY_WAITS ON)
find_package(pugixml REQUIRED)
engram_library(stores DEPS base vault EXTERNAL absl::any_invocable absl::cord absl::function_ref OpenSSL::SSL
               nlohmann_json::nlohmann_json pugixml::pugixml TEST_DEPS stores_testing test_support)
target_link_libraries(stores PRIVATE web)

# What only tests link: a store in memory, one that goes wrong, a server that says what it is told, time that tests turn.
if(BUILD_TESTING)
  add_library(stores_testing STATIC testing/faulty_store.cc testing/memory_store.cc testing/scripted_server.cc)
  target_link_libraries(stores_testing PUBLIC stores)
  engram_compile(stores_testing)
endif()
