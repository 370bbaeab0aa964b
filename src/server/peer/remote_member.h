// Another member, as the transport reaches it: the streams in both directions, the pipeline and the
// snapshot sender. Thread-safe; the destructor waits for the threads, Interrupt() does not.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "peer/incoming_stream.h"
#include "peer/link.h"
#include "peer/outgoing_stream.h"
#include "peer/pipeline.h"
#include "peer/prober.h"
#include "peer/snapshot_transfer.h"

namespace peer {

class RemoteMember {
 public:
  // `link` outlives it. A member not known yet (`pipeline_only`) is only posted to, so that it gets
  // answers.
  RemoteMember(const Link& link, raft::NodeId id, const std::vector<std::string>& urls,
               bool pipeline_only);
  ~RemoteMember();

  // Adds the stream that took `message`, if any, to those that the caller has to flush.
  void Send(raft::Message message, std::vector<std::shared_ptr<OutgoingStream>>* to_flush);
  void Update(const std::vector<std::string>& urls) { urls_.Update(urls); }
  // A stream it asked for takes the place of an earlier one. Loop thread of the exchange.
  void Attach(std::shared_ptr<net::HttpExchange> exchange, StreamKind kind);
  // See Transport::RelieveReaders.
  void RelieveReader();
  void Interrupt();
  // After Interrupt(), until the incoming streams have ended.
  void WaitForReaders();
  std::optional<base::Duration> active_since() const { return activity_->since(); }
  PeerFacts facts() const {
    return {.id = id_,
            .active = activity_->since().has_value(),
            .sent_bytes = activity_->sent_bytes(),
            .received_bytes = activity_->received_bytes(),
            .round_trip = prober_ == nullptr ? std::nullopt : prober_->round_trip()};
  }
  void CountReceived(uint64_t bytes) { activity_->CountReceived(bytes); }
  bool pipeline_only() const { return incoming_[0] == nullptr; }

 private:
  std::shared_ptr<OutgoingStream> StreamFor(raft::MessageType type) const;

  const Link& link_;
  const raft::NodeId id_;
  UrlPicker urls_;
  const std::shared_ptr<Activity> activity_;  // outgoing streams may outlive this
  Pipeline pipeline_;
  SnapshotSender snapshots_;

  mutable std::mutex mutex_;
  std::shared_ptr<OutgoingStream> outgoing_[2];  // by StreamKind; guarded by mutex_
  bool interrupted_ = false;                     // guarded by mutex_
  std::unique_ptr<IncomingStream> incoming_[2];  // last: their threads use what stands above
  std::unique_ptr<Prober> prober_;               // likewise; null without metrics
};

}  // namespace peer
