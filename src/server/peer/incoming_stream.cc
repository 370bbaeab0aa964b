#include "peer/incoming_stream.h"

#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "net/refused.h"

namespace peer {
namespace {

constexpr int kOk = 200;
constexpr int kGone = 410;
// Between two attempts.
constexpr base::Duration kRetry = std::chrono::milliseconds(100);
// The first attempts after a stream broke follow at once, to tell whether the peer has crashed. Its
// port may stay open a moment longer than its connections.
constexpr base::Duration kQuickRetry = std::chrono::milliseconds(5);
constexpr int kQuickRetries = 5;
constexpr size_t kErrorBytesMax = 4 << 10;
// After a larger read more is likely to follow, so the reader leaves the round to the raft thread.
constexpr size_t kQuietBytesMax = 32 << 10;
// Other threads may keep adding work, and meanwhile nobody reads this stream.
constexpr int kInlineRoundsMax = 3;

}  // namespace

IncomingStream::IncomingStream(const Link& link, raft::NodeId remote, StreamKind kind,
                               UrlPicker& urls, Activity& activity,
                               std::function<bool()> remote_listens)
    : link_(link),
      remote_(remote),
      kind_(kind),
      urls_(urls),
      activity_(activity),
      remote_listens_(std::move(remote_listens)),
      thread_([this] { ThreadMain(); }) {}

IncomingStream::~IncomingStream() {
  interrupt_.Set();
  Wait();
}

void IncomingStream::Wait() {
  if (thread_.joinable()) thread_.join();
}

void IncomingStream::ThreadMain() {
  int quick_retries = 0;
  bool down_unreported = false;
  while (!interrupt_.is_set()) {
    if (const auto url = urls_.Pick()) {
      const absl::Status ended = Run(*url);
      if (absl::IsCancelled(ended)) return;
      if (std::exchange(working_, false)) {
        LOG_WARN("lost TCP streaming connection with remote peer",
                 {"stream-reader-type", StreamName(kind_)},
                 {"local-member-id", base::IdToHex(link_.identity.member_id)},
                 {"remote-peer-id", base::IdToHex(remote_)}, {"error", ended});
        activity_.CountFailure(PeerMetrics::Direction::kReceive);
        activity_.On(ActiveState::Event::kReaderClosed, "reading a stream", base::Message(ended));
        quick_retries = kQuickRetries;
        down_unreported = true;
      } else if (down_unreported && net::kConnectionRefused.IsOn(ended) && !remote_listens_()) {
        // While it listens, only a proxy or a firewall in front of it refuses.
        quick_retries = 0;
        down_unreported = false;
        link_.host->OnPeerDown(remote_);
      } else if (quick_retries > 0) {
        --quick_retries;
      }
      urls_.Unreachable(*url);
      if (absl::IsPermissionDenied(ended)) {
        link_.host->OnSelfRemoved();
        return;
      }
    }
    if (interrupt_.WaitFor(quick_retries > 0 ? kQuickRetry : kRetry)) return;
  }
}

absl::Status IncomingStream::Run(const base::Url& url) {
  ASSIGN_OR_RETURN(const auto client,
                   net::HttpClient::Connect(url, link_.options.client, interrupt_));
  client->set_timeout(link_.options.read_timeout);
  net::HttpRequest request{.target = "/raft/stream/" + std::string(StreamName(kind_)) + "/" +
                                     base::IdToHex(link_.identity.member_id),
                           .headers = link_.RequestHeaders()};
  request.headers.emplace_back("X-Raft-To", base::IdToHex(remote_));
  RETURN_IF_ERROR(client->SendRequest(request));
  ASSIGN_OR_RETURN(const net::HttpResponseHead head, client->ReadHead());
  if (head.status != kOk) {
    const auto body = client->ReadBody(kErrorBytesMax);
    std::string text = body.ok() ? *body : "";
    while (!text.empty() && text.back() == '\n') text.pop_back();
    if (head.status == kGone) return absl::PermissionDeniedError(text);
    return base::MakeStatus(absl::StatusCode::kUnavailable,
                            "peer {} responded with status {} to a stream request: {}",
                            base::IdToHex(remote_), head.status, text);
  }
  RETURN_IF_ERROR(CheckAnswer(head));
  activity_.On(ActiveState::Event::kReaderOpened);
  working_ = true;
  LOG_INFO("established TCP streaming connection with remote peer",
           {"stream-reader-type", StreamName(kind_)},
           {"local-member-id", base::IdToHex(link_.identity.member_id)},
           {"remote-peer-id", base::IdToHex(remote_)});
  Connection connection{.client = *client,
                        .decoder = StreamDecoder(kind_, link_.identity.member_id, remote_)};
  while (connection.status.ok()) {
    bool owed = false;
    connection.status = ReadOnce(connection, &owed);
    if (owed) RunRounds(connection);
  }
  return connection.status;
}

absl::Status IncomingStream::CheckAnswer(const net::HttpResponseHead& head) {
  const std::string_view version = head.header("X-Server-Version");
  absl::Status status = CheckSender(link_, version, /*min_cluster_version=*/"3.0.0",
                                    head.header("X-Etcd-Cluster-Id"));
  if (status.ok()) return status;
  return base::MakeStatus(absl::StatusCode::kUnavailable, "peer {} of version \"{}\": {}",
                          base::IdToHex(remote_), version, base::Message(status));
}

absl::Status IncomingStream::ReadOnce(Connection& connection, bool* owed) {
  ASSIGN_OR_RETURN(const std::string_view bytes, connection.client.ReadSome());
  if (bytes.empty()) return absl::UnavailableError("EOF");
  activity_.CountReceived(bytes.size());
  Host& host = *link_.host;
  const bool quietly = owed != nullptr && bytes.size() <= kQuietBytesMax;
  return connection.decoder.Feed(bytes, [&](raft::Message message) {
    if (!IsPlausible(message)) return;
    if (!quietly) return host.OnMessage(std::move(message));
    *owed |= host.OnMessageQuietly(std::move(message));
  });
}

void IncomingStream::RunRounds(Connection& connection) {
  {
    const base::MutexLock lock(mutex_);
    away_from_ = &connection;
  }
  // What a round posts to the clients' loops is left to their threads. One response can take
  // seconds to build, and the leader's heartbeats would wait in this stream.
  // For the same reason only the reader of appends waits for the disk.
  Host& host = *link_.host;
  bool owed = true;
  for (int round = 0; owed && round < kInlineRoundsMax; ++round)
    owed = kind_ == StreamKind::kMsgApp ? host.RunAndSyncIfIdle([] {}) : host.RunIfIdle();
  if (owed) host.WakeRaft();

  std::thread stand_in;
  {
    const base::MutexLock lock(mutex_);
    away_from_ = nullptr;
    stand_in.swap(stand_in_);
  }
  if (stand_in.joinable()) stand_in.join();  // it ends with its next read
}

void IncomingStream::Relieve() {
  const base::MutexLock lock(mutex_);
  if (away_from_ == nullptr || stand_in_.joinable()) return;
  stand_in_ = std::thread([this, &connection = *away_from_] {
    while (connection.status.ok() && IsAway()) connection.status = ReadOnce(connection, nullptr);
  });
}

bool IncomingStream::IsAway() {
  const base::MutexLock lock(mutex_);
  return away_from_ != nullptr;
}

bool IncomingStream::IsPlausible(const raft::Message& message) const {
  // The request named both ends; what claims to be between others is not believed. A snapshot
  // without its database is worth nothing.
  const bool from_fits = message.from == remote_ ||
                         (MayBeRelayed(message.type) && !link_.host->IsRemoved(message.from));
  return message.to == link_.identity.member_id && from_fits &&
         !raft::IsLocalMessage(message.type) && message.type != raft::MessageType::kSnap;
}

}  // namespace peer
