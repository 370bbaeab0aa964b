engram_library(base EXTERNAL absl::status absl::statusor absl::any_invocable absl::cord fmt::fmt Threads::Threads OpenSSL::Crypto prometheus-cpp::core)
