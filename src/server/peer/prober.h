// Measures the round trip to one member: a thread that requests /raft/probing every few seconds on
// a connection that it keeps. Owned by its RemoteMember; its methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <thread>

#include "net/http_client.h"
#include "peer/link.h"

namespace peer {

class Prober {
 public:
  // All references outlive the prober. Starts the thread.
  Prober(const Link& link, raft::NodeId remote, const UrlPicker& urls, const Activity& activity);
  // Waits for the thread.
  ~Prober();
  void Interrupt() { interrupt_.Set(); }
  // The shorter of the last two, since one may have met a stall.
  std::optional<base::Duration> round_trip() const;

 private:
  void ThreadMain();
  // The time of one request, without that of connecting.
  absl::StatusOr<base::Duration> Probe(const base::Url& url);

  const Link& link_;
  const raft::NodeId remote_;
  const UrlPicker& urls_;
  const Activity& activity_;
  net::Interrupt interrupt_;
  std::unique_ptr<net::HttpClient> client_;  // the thread's
  std::atomic<base::Duration> round_trip_{base::Duration::max()};
  std::thread thread_;
};

}  // namespace peer
