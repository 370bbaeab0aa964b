engram_library(changes DEPS base text vault catalog events mvcc kube
               EXTERNAL nlohmann_json::nlohmann_json absl::function_ref TEST_DEPS test_support)
