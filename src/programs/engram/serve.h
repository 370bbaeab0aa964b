// The server as a whole: from a Config to a running member with its listeners, until Stop. Owner:
// the main thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "config.h"
#include "net/http_client.h"
#include "repair/history.h"
#include "replace/supervisor.h"

namespace engram {

class DamageRecord;
class InPod;

class Server {
 public:
  // `fatal` is called, on any thread, when the process must end at once; the member acknowledges
  // nothing after it. `removed` is called, on any thread, when the member is no longer one of its
  // cluster and the process should end in an orderly way.
  Server(Config config, std::vector<std::string> command_line,
         std::function<void(const absl::Status&)> fatal, std::function<void()> removed);
  ~Server();

  // Before any other call. Does nothing without --engram-statefulset.
  absl::Status EnterPod();
  // Any thread, between SIGTERM and Interrupt. In a pod, it waits while the cluster needs the
  // member.
  void AwaitStop(const std::function<bool()>& has_ended);
  // Returns once clients are served. With autopilot it returns only after Interrupt, and meanwhile
  // starts the member anew if it loses its data. Errors have etcd's texts.
  absl::Status Run();
  // Ends listeners, lets calls finish, commits everything. Idempotent.
  void Stop();
  // Makes Run return soon; any thread. False while the member is being opened, which may wait
  // without end for the lock of the db file. Nothing is served yet, so the process may simply end.
  [[nodiscard]] bool Interrupt();

 private:
  struct Parts;
  absl::Status Start();
  // Stops the member, and takes a peer's db because of `cause`.
  absl::Status Repair(const absl::Status& cause);
  // Returns the error to exit with. `loss` is the one that began the last replacement.
  absl::Status Refuse(const absl::Status& error, const absl::Status& loss);
  // Whether the member joins under a new id.
  absl::StatusOr<bool> PrepareReplacement();
  absl::Status OpenMember();

  Config config_;
  const std::vector<std::string> command_line_;
  const std::function<void(const absl::Status&)> fatal_;
  const std::function<void()> removed_;
  net::Interrupt interrupted_;
  std::atomic<bool> opening_member_{false};
  replace::Supervisor supervisor_;
  const std::unique_ptr<DamageRecord> damage_;
  repair::History repairs_;
  std::unique_ptr<InPod> in_pod_;  // null outside a StatefulSet
  std::unique_ptr<Parts> parts_;
};

// The etcd version this program stands for.
inline constexpr const char* kEtcdVersion = "3.7.3";

}  // namespace engram
