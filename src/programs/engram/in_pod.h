// Connects the pods library to the server, with --engram-statefulset. It lasts through all starts
// of the member.
#pragma once

#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "config.h"
#include "net/http.h"
#include "pods/pod.h"
#include "repeating.h"

namespace engram {

// Of --engram-statefulset and the flags that need it.
absl::Status ValidatePodFlags(const Config& config);

class InPod {
 public:
  // Null without --engram-statefulset. Requires ValidatePodFlags. `interrupt` outlives the result.
  static absl::StatusOr<std::unique_ptr<InPod>> Create(const Config& config,
                                                       const net::Interrupt& interrupt);
  InPod(pods::PodOptions options, std::unique_ptr<pods::Release> release);

  pods::Pod& pod() { return pod_; }

  // Runs Pod::Watch until it fails, and gives that error to `on_fault`. `member` outlives the
  // result.
  std::unique_ptr<Repeating> Watch(member::Member& member,
                                   std::function<void(const absl::Status&)> on_fault);
  // Any thread. Responds, and returns true, if the request asks for this pod's state.
  bool Serves(net::HttpExchange& exchange) const;
  // Any thread, after SIGTERM. Returns once the member may stop, or `has_ended`.
  void AwaitStop(const std::function<bool()>& has_ended);

 private:
  const std::unique_ptr<pods::Release> release_;
  pods::Pod pod_;
};

}  // namespace engram
