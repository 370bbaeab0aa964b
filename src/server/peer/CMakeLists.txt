engram_library(peer DEPS base raft net cluster EXTERNAL absl::any_invocable absl::function_ref)
