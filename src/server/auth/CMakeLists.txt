find_library(ENGRAM_CRYPT crypt REQUIRED)
engram_library(auth DEPS base mvcc EXTERNAL ${ENGRAM_CRYPT} OpenSSL::Crypto absl::any_invocable absl::flat_hash_map nlohmann_json::nlohmann_json
               TEST_DEPS test_support)
