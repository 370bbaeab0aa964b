find_package(PkgConfig REQUIRED)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
engram_library(events DEPS base EXTERNAL absl::statusor absl::function_ref absl::int128 PkgConfig::XXHASH TEST_DEPS engram_proto)
