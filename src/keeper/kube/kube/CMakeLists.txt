find_package(PkgConfig REQUIRED)
find_package(ZLIB REQUIRED)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
engram_library(kube DEPS base text yaml vault bundle client
               EXTERNAL engram_proto absl::strings absl::time nlohmann_json::nlohmann_json OpenSSL::Crypto PkgConfig::SODIUM ZLIB::ZLIB)
