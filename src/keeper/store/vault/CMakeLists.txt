find_package(PkgConfig REQUIRED)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
engram_library(vault DEPS base text EXTERNAL OpenSSL::Crypto PkgConfig::SODIUM PkgConfig::ZSTD TEST_DEPS test_support)
