find_library(ENGRAM_NGHTTP2 nghttp2 REQUIRED)
# The resolver's headers define words like DELETE.
set_source_files_properties(lookup.cc srv.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
engram_library(net DEPS base x509 EXTERNAL ${ENGRAM_NGHTTP2} OpenSSL::SSL OpenSSL::Crypto resolv absl::any_invocable absl::flat_hash_map)
