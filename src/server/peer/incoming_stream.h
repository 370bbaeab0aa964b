// One stream on which another member writes messages to this one: a thread that asks for it, reads
// it until it breaks, and asks again. Owned by its RemoteMember; Interrupt() from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <thread>

#include "base/mutex.h"
#include "net/http_client.h"
#include "peer/link.h"
#include "peer/stream_codec.h"

namespace peer {

class IncomingStream {
 public:
  // All references outlive the stream. Starts the thread, on which `remote_listens` is asked
  // whether the other member still holds a stream from this one open.
  IncomingStream(const Link& link, raft::NodeId remote, StreamKind kind, UrlPicker& urls,
                 Activity& activity, std::function<bool()> remote_listens);
  // Waits for the thread.
  ~IncomingStream();
  // Lets the thread end, soon.
  void Interrupt() { interrupt_.Set(); }
  // Until the thread has ended. From one thread only.
  void Wait();
  // If the thread is running a round or a sync, a stand-in reads until it is back. Any thread.
  void Relieve();

 private:
  // An established stream. It belongs to the stand-in while there is one.
  struct Connection {
    net::HttpClient& client;
    StreamDecoder decoder;
    absl::Status status = {};  // why it has ended
  };

  void ThreadMain();
  // One stream from its request to its end. Never OK.
  absl::Status Run(const base::Url& url);
  absl::Status CheckAnswer(const net::HttpResponseHead& head);
  // Delivers the next bytes. `owed`, if given, tells whether the caller has to run a round.
  absl::Status ReadOnce(Connection& connection, bool* owed);
  void RunRounds(Connection& connection);
  bool IsAway();
  bool IsPlausible(const raft::Message& message) const;

  const Link& link_;
  const raft::NodeId remote_;
  const StreamKind kind_;
  UrlPicker& urls_;
  Activity& activity_;
  const std::function<bool()> remote_listens_;
  net::Interrupt interrupt_;
  bool working_ = false;  // the thread's: a stream was established and has not been lost since

  base::Mutex mutex_;
  Connection* away_from_ ABSL_GUARDED_BY(mutex_) = nullptr;  // during RunRounds
  std::thread stand_in_ ABSL_GUARDED_BY(mutex_);

  std::thread thread_;
};

}  // namespace peer
