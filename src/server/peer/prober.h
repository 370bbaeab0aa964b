// Measures the round trip to one member: a thread that requests /raft/probing every few seconds on
// a connection that it keeps. Only the metric depends on it. Owned by its RemoteMember; Interrupt()
// from any thread.
#pragma once

#include <memory>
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
  std::thread thread_;
};

}  // namespace peer
