# How a layer becomes a library.
#
#   engram_library(bolt DEPS base EXTERNAL absl::status)
#
# compiles the folder's *.cc (less *_test.cc, *_benchmark.cc) and makes <name>_test from the *_test.cc. A layer sees
# only the headers of the layers it names in DEPS (and of theirs): each layer has an include root of its own
# that holds nothing but a link named like the layer, so an include that goes past the link list does not compile.

# The limit of a test program, in seconds. Sweeps and simulators take many times longer under a sanitizer.
if(ENGRAM_SANITIZE)
  set(ENGRAM_TEST_TIMEOUT 7200)
else()
  set(ENGRAM_TEST_TIMEOUT 600)
endif()

if(ENGRAM_WARNINGS_ARE_ERRORS)
  set(ENGRAM_WERROR -Werror)
endif()
# Designated initialisers leave members to their defaults on purpose.
set(ENGRAM_WARNINGS -Wall -Wextra -Wconversion -Wshadow ${ENGRAM_WERROR} -Wno-missing-field-initializers)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # GCC reports false positives of these in inlined standard library code.
  list(APPEND ENGRAM_WARNINGS -Wno-restrict -Wno-maybe-uninitialized -Wno-stringop-overflow -Wno-array-bounds
       -Wno-stringop-overread -Wno-dangling-pointer)
else()
  # As in GCC, where it is not part of -Wconversion.
  list(APPEND ENGRAM_WARNINGS -Wno-sign-conversion)
  # Checks ABSL_GUARDED_BY; see base/mutex.h.
  list(APPEND ENGRAM_WARNINGS -Wthread-safety)
endif()
# Debian's Abseil includes <ciso646>, which has a #warning.
list(APPEND ENGRAM_WARNINGS -Wno-cpp)

# Clang accepts a precompiled header only with the same threading flag, and ccache can keep one only without a timestamp.
add_compile_options(-pthread "$<$<COMPILE_LANG_AND_ID:CXX,Clang>:SHELL:-Xclang -fno-pch-timestamp>")
# GCC's first garbage collection comes at 1 GiB instead of 128 MiB, which most files never reach.
add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=1048576>)

# Headers that nearly every file reads, parsed once: a third of a cold build was reading them. The debug preset is built without, so an
# include that is missing is still found.
function(engram_precompiled name)
  cmake_parse_arguments(arg "" "" "LINK;OPTIONS;HEADERS" ${ARGN})
  file(GENERATE OUTPUT ${CMAKE_BINARY_DIR}/${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE ${arg_LINK})
  target_compile_options(${name} PRIVATE ${ENGRAM_WARNINGS} ${arg_OPTIONS})
  target_precompile_headers(${name} PRIVATE ${arg_HEADERS} ${PROJECT_SOURCE_DIR}/cmake/precompiled.h)
endfunction()
set(ENGRAM_COMMON_HEADERS <algorithm> <array> <atomic> <chrono> <condition_variable> <cstdint> <cstring> <deque> <filesystem> <functional> <future> <map> <memory> <mutex> <optional> <set>
    <span> <sstream> <string> <string_view> <thread> <unordered_map> <utility> <variant> <vector> <absl/functional/any_invocable.h> <absl/functional/function_ref.h>
    <absl/status/status.h> <absl/status/statusor.h> <fmt/format.h> <fmt/ranges.h> <google/protobuf/message.h> <google/protobuf/generated_message_util.h>
    <google/protobuf/repeated_field.h> <google/protobuf/unknown_field_set.h> <nlohmann/json.hpp>)
# Tests spend their time in the libraries: optimising their own code costs more time than it saves.
set(ENGRAM_TEST_OPTIONS $<$<CONFIG:Release,Sanitize>:-O0>)
if(ENGRAM_UNITY)
  set(common_libraries absl::any_invocable absl::function_ref absl::status absl::statusor fmt::fmt protobuf::libprotobuf nlohmann_json::nlohmann_json)
  engram_precompiled(engram_common_headers LINK ${common_libraries} HEADERS ${ENGRAM_COMMON_HEADERS})
  engram_precompiled(engram_unoptimized_headers LINK ${common_libraries} OPTIONS -O0 HEADERS ${ENGRAM_COMMON_HEADERS})
  # GCC 14 rejects a header that was precompiled at another optimisation level.
  engram_precompiled(engram_lightly_optimized_headers LINK ${common_libraries} OPTIONS -Og HEADERS ${ENGRAM_COMMON_HEADERS})
endif()
if(ENGRAM_UNITY AND BUILD_TESTING)
  engram_precompiled(engram_test_headers LINK ${common_libraries} GTest::gmock OPTIONS ${ENGRAM_TEST_OPTIONS}
                     HEADERS ${ENGRAM_COMMON_HEADERS} <gmock/gmock.h> <gtest/gtest.h>)
endif()

# Up to `files_max` files of a target are compiled as one: what they share is parsed and instantiated once, which more than halves a cold build.
# So names of a target's unnamed namespaces may not meet; a file that must stay alone sets SKIP_UNITY_BUILD_INCLUSION. The debug preset compiles
# each file by itself, which is quicker for one change and finds missing includes.
# CMake's own unity files name their parts by absolute path, so ccache would miss in every other checkout.
function(engram_unite target files_max)
  if(NOT ENGRAM_UNITY)
    return()
  endif()
  get_target_property(sources ${target} SOURCES)
  set(units)
  set(includes)
  foreach(source ${sources})
    get_source_file_property(alone ${source} SKIP_UNITY_BUILD_INCLUSION)
    if(alone)
      list(APPEND units ${source})
    else()
      cmake_path(ABSOLUTE_PATH source)
      cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})
      list(APPEND includes "#include \"${source}\"\n")
    endif()
  endforeach()
  list(LENGTH includes count)
  foreach(first RANGE 0 ${count} ${files_max})
    if(first LESS count)
      list(SUBLIST includes ${first} ${files_max} batch)
      string(JOIN "" text ${batch})
      set(unit ${CMAKE_CURRENT_BINARY_DIR}/${target}_unity_${first}.cc)
      file(CONFIGURE OUTPUT ${unit} CONTENT "${text}" @ONLY)
      list(APPEND units ${unit})
    endif()
  endforeach()
  set_target_properties(${target} PROPERTIES SOURCES "${units}")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    # Said of every type with a member from an unnamed namespace that is not in the file given to the compiler.
    target_compile_options(${target} PRIVATE -Wno-subobject-linkage)
  endif()
endfunction()

# With a sanitizer, optimising takes three times as long as compiling without. It pays only for what the tests run in long loops or deep recursion.
set(ENGRAM_OPTIMIZED base wal raft bolt mvcc member vault catalog ledger depot test_support
    CACHE STRING "The targets that the build type Sanitize optimises")

# How our own code is compiled: warnings, and the headers above. For tests engram_compile_test.
# A folder sets ENGRAM_MOSTLY_WAITS if its code mostly waits for stores, servers or a person, and its loops over data are in the libraries below it.
# -Og still inlines and allocates registers, and generates code in half the time of -O1.
function(engram_compile target)
  engram_unite(${target} 45)
  target_compile_options(${target} PRIVATE ${ENGRAM_WARNINGS})
  set(headers engram_common_headers)
  if(CMAKE_BUILD_TYPE STREQUAL "Sanitize" AND NOT target IN_LIST ENGRAM_OPTIMIZED)
    target_compile_options(${target} PRIVATE -O0)
    set(headers engram_unoptimized_headers)
  elseif(CMAKE_BUILD_TYPE STREQUAL "Release" AND ENGRAM_MOSTLY_WAITS)
    target_compile_options(${target} PRIVATE -Og)
    set(headers engram_lightly_optimized_headers)
  endif()
  if(TARGET ${headers})
    target_precompile_headers(${target} REUSE_FROM ${headers})
  endif()
endfunction()
function(engram_compile_test target)
  engram_unite(${target} 10)
  target_compile_options(${target} PRIVATE ${ENGRAM_WARNINGS} ${ENGRAM_TEST_OPTIONS})
  if(TARGET engram_test_headers)
    target_precompile_headers(${target} REUSE_FROM engram_test_headers)
  endif()
endfunction()

function(engram_include_root name out)
  set(root ${CMAKE_BINARY_DIR}/include/${name})
  file(MAKE_DIRECTORY ${root})
  # Replaces the link of an existing build folder, whose library may have moved.
  file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR} ${root}/${name} SYMBOLIC)
  set(${out} ${root} PARENT_SCOPE)
endfunction()

add_custom_target(library_tests)

# TEST_DEPS: what only the tests may use. LABELS: ctest labels of the unit test.
# DEEP_TESTS: the tests recurse too deeply for a sanitizer unless they are optimised like the library.
# SUBFOLDERS: the sources in subfolders belong to the layer too.
function(engram_library name)
  cmake_parse_arguments(arg "DEEP_TESTS;SUBFOLDERS" "" "DEPS;EXTERNAL;TEST_DEPS;LABELS" ${ARGN})
  if(arg_SUBFOLDERS)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.cc)
  else()
    file(GLOB sources CONFIGURE_DEPENDS *.cc)
  endif()
  set(tests ${sources})
  list(FILTER sources EXCLUDE REGEX "_(test|benchmark)\\.cc$")
  list(FILTER tests INCLUDE REGEX "_test\\.cc$")
  engram_include_root(${name} root)
  set_property(GLOBAL APPEND PROPERTY ENGRAM_LIBRARIES ${name})
  if(sources)
    add_library(${name} STATIC ${sources})
    target_include_directories(${name} PUBLIC ${root})
    target_link_libraries(${name} PUBLIC ${arg_DEPS} ${arg_EXTERNAL})
    engram_compile(${name})
  else()
    add_library(${name} INTERFACE)
    target_include_directories(${name} INTERFACE ${root})
    target_link_libraries(${name} INTERFACE ${arg_DEPS} ${arg_EXTERNAL})
  endif()
  if(tests AND BUILD_TESTING)
    add_executable(${name}_test ${tests})
    target_link_libraries(${name}_test PRIVATE ${name} ${arg_TEST_DEPS} GTest::gmock GTest::gtest_main)
    if(arg_DEEP_TESTS AND ENGRAM_SANITIZE)
      list(APPEND ENGRAM_OPTIMIZED ${name}_test)
      engram_compile(${name}_test)
    else()
      engram_compile_test(${name}_test)
    endif()
    target_compile_definitions(${name}_test PRIVATE ENGRAM_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
    add_dependencies(library_tests ${name}_test)
    add_test(NAME ${name}_test COMMAND ${name}_test)
    set_tests_properties(${name}_test PROPERTIES LABELS "unit;library;${arg_LABELS}" TIMEOUT ${ENGRAM_TEST_TIMEOUT})
  endif()
endfunction()

# engram_fuzz(NAME SOURCE DEPS...): a libFuzzer target `fuzz_NAME`; its corpus is tests/fuzz/corpus/NAME. `fuzz_targets` builds them all.
if(ENGRAM_FUZZ)
  add_custom_target(fuzz_targets)
endif()
function(engram_fuzz name source)
  if(NOT ENGRAM_FUZZ)
    return()
  endif()
  add_executable(fuzz_${name} ${source})
  add_dependencies(fuzz_targets fuzz_${name})
  target_link_libraries(fuzz_${name} PRIVATE ${ARGN})
  target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
  engram_compile(fuzz_${name})
endfunction()

# engram_benchmark(NAME SOURCE DEPS...): a program that measures one layer; bench/README.md lists them.
function(engram_benchmark name source)
  if(NOT BUILD_BENCHMARKS)
    return()
  endif()
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ${ARGN})
  engram_compile(${name})
endfunction()
