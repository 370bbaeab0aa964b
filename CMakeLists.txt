cmake_minimum_required(VERSION 4.4)
project(engram VERSION 0.4.0 LANGUAGES C CXX)

# Debian 12 has no cross compiler but GCC 12, so the code keeps to the parts of C++23 that it has.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16 AND NOT CMAKE_CROSSCOMPILING)
  message(FATAL_ERROR "Engram needs GCC 16 or later, but ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_VERSION}. If that is no longer the g++ on the PATH, "
                      "delete ${CMAKE_BINARY_DIR}.")
endif()

set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
# Functions keep their names for profiles. Line tables, which packages drop anyway, take a tenth of a build: CXXFLAGS=-g1 adds them.
set(CMAKE_CXX_FLAGS_RELEASE "-O2")
set(CMAKE_CXX_FLAGS_SANITIZE "-O1 -g1 -fno-omit-frame-pointer")
set(CMAKE_C_FLAGS_SANITIZE "-O1 -g1 -fno-omit-frame-pointer")

set(ENGRAM_SANITIZE "" CACHE STRING "Value for -fsanitize=, empty for none")
option(ENGRAM_FUZZ "Build the libFuzzer targets (needs clang)" OFF)
option(ENGRAM_UNITY "Compile the files of a target together" ON)
option(ENGRAM_WARNINGS_ARE_ERRORS "Fail on compiler warnings, as CI does" OFF)
option(BUILD_BENCHMARKS "Build the benchmarks of single layers" OFF)

find_program(CCACHE ccache)
if(NOT CCACHE)
  set(CCACHE "")
endif()
# A build folder keeps its first choice. Otherwise scripts/test, which installs ccache, would compile again all that the demo has built.
set(CMAKE_CXX_COMPILER_LAUNCHER "${CCACHE}" CACHE STRING "The compiler cache, or empty")
set(CMAKE_C_COMPILER_LAUNCHER "${CMAKE_CXX_COMPILER_LAUNCHER}")
find_program(MOLD mold)
if(MOLD AND CMAKE_CROSSCOMPILING)
  # A cross compiler looks for aarch64-linux-gnu-ld.mold, which no package has.
  add_link_options(-B/usr/libexec/mold)
elseif(MOLD)
  add_link_options(-fuse-ld=mold)
endif()
# Without this, mold 1.10 can begin the RELRO segment in an unmapped page, and the program does not start. That happens if the code ends
# in the last bytes of a page and all thread-local variables begin as zero.
add_link_options(-Wl,-z,separate-code)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64")
  # Bytes and floating point behave as on amd64, where the fuzzers and simulators run.
  add_compile_options(-fsigned-char -ffp-contract=off -Wno-psabi)
endif()
# A libstdc++ that was configured for an old glibc, as conda-forge's is, times every wait of a condition variable by the wall clock.
# Setting the clock back would then stall the programs for as long.
add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
if(ENGRAM_SANITIZE)
  add_compile_options(-fsanitize=${ENGRAM_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${ENGRAM_SANITIZE})
endif()

find_package(Threads REQUIRED)
find_package(absl REQUIRED)
find_package(fmt REQUIRED)
find_package(prometheus-cpp REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(Protobuf REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(simdjson REQUIRED)
if(BUILD_BENCHMARKS)
  find_package(benchmark REQUIRED)
endif()

include(CTest)
find_package(GTest)
if(NOT TARGET GTest::gmock)
  message(STATUS "No tests: they need GoogleMock, which scripts/bootstrap installs")
  set(BUILD_TESTING OFF)
endif()

include(cmake/engram.cmake)
add_subdirectory(proto)
add_subdirectory(src)
include(cmake/wings.cmake)
engram_check_wings()
include(cmake/static.cmake)
include(cmake/install.cmake)
if(BUILD_TESTING)
  add_subdirectory(tests)
endif()
