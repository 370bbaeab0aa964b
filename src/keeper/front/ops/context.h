// What every operation is given. An operation is one function, Request -> StatusOr<Result>, with a
// ToJson for its result. It blocks, never prints or exits, and may run on any thread, also beside
// others. Its errors carry an exit status (error.h).
//
// An operation that can do part of its work returns a result whose `outcome` is the error.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "catalog/breaks.h"
#include "config/config.h"
#include "ops/error.h"
#include "repository/setup.h"

namespace ops {

struct Message {
  enum class Level { kNote, kWarning };
  Level level = Level::kWarning;
  std::string text;  // not escaped for any output
};

// The warnings and notes of operations. Thread-safe.
class Messages {
 public:
  // `listener` gets each message as it is added, one at a time.
  explicit Messages(std::function<void(const Message&)> listener = nullptr)
      : listener_(std::move(listener)) {}

  void Warn(std::string text) { Add({Message::Level::kWarning, std::move(text)}); }
  void Note(std::string text) { Add({Message::Level::kNote, std::move(text)}); }

  // Oldest first.
  std::vector<Message> all() const;

 private:
  void Add(Message message);

  const std::function<void(const Message&)> listener_;
  mutable base::Mutex mutex_;
  std::vector<Message> messages_ ABSL_GUARDED_BY(mutex_);
};

// Told how far a long step is. May be empty.
using OnProgress = std::function<void(uint64_t done, uint64_t total)>;

// The references outlive it. `{env, config, cluster, messages}` is a complete context.
struct Context {
  repository::Environment env;
  const config::Config& config;
  const config::Cluster& cluster;
  Messages& messages;

  // Trust the signing key embedded in each log.
  bool trust_any_signer = false;
  // The words, unquoted, with which a suggested command finds the same backups and keys.
  std::vector<std::string> source_flags;
  // The path of the recovery kit from which `config` was made, or empty.
  std::string kit;
  // The caller's own command with another restore point. Empty: a `restore` is suggested.
  std::function<std::string(const catalog::GoodPoint&)> command_for_point;
  // Once set, loading the catalog ends early. May be null.
  const std::atomic<bool>* cancelled = nullptr;
};

}  // namespace ops
