#include "peer/http_transport.h"

#include <condition_variable>
#include <filesystem>
#include <functional>
#include <set>
#include <thread>

#include "base/bytes.h"
#include "base/log.h"
#include "base/testing.h"
#include "net/loop.h"
#include "net/server.h"
#include "raft/codec.h"

namespace peer {
namespace {

using ::testing::HasSubstr;

constexpr uint64_t kCluster = 0x77;
constexpr base::Duration kPatience = std::chrono::seconds(60);
// As raft does it: what did not arrive is sent again.
constexpr base::Duration kResend = std::chrono::seconds(1);

// A member that notes what it is told.
class RecordingHost final : public Host {
 public:
  void OnMessage(raft::Message message) override {
    Note([&] { messages.push_back(std::move(message)); });
  }
  bool OnMessageQuietly(raft::Message message) override {
    OnMessage(std::move(message));
    return always_more_work;
  }
  bool RunIfIdle() override {
    if (on_round) on_round();
    return always_more_work;
  }
  bool RunAndSyncIfIdle(absl::FunctionRef<void()>) override {
    if (on_sync) on_sync();
    return RunIfIdle();
  }
  void WakeRaft() override {
    Note([&] { woken = true; });
  }
  bool IsRemoved(raft::NodeId id) const override {
    const std::lock_guard lock(mutex_);
    return removed.contains(id);
  }
  void OnUnreachable(raft::NodeId id) override {
    Note([&] { unreachable.push_back(id); });
  }
  void OnSnapshotSent(raft::NodeId, bool ok) override {
    Note([&] { snapshots_sent.push_back(ok); });
  }
  void OnSelfRemoved() override {
    Note([&] { self_removed = true; });
  }
  absl::StatusOr<OutgoingSnapshot> OpenSnapshot() override {
    class Source final : public SnapshotSource {
     public:
      explicit Source(const std::string& bytes) : bytes_(bytes) {}
      uint64_t size_bytes() const override { return bytes_.size(); }
      absl::Status Read(uint64_t offset, char* out, size_t n) const override {
        bytes_.copy(out, n, offset);
        return absl::OkStatus();
      }

     private:
      const std::string bytes_;
    };
    auto snapshot = std::make_shared<raft::Snapshot>();
    snapshot->metadata = {.conf_state = {.voters = {1, 2}}, .index = 9, .term = 2};
    return OutgoingSnapshot{.snapshot = std::move(snapshot),
                            .database = std::make_unique<Source>(database)};
  }
  absl::StatusOr<std::unique_ptr<SnapshotSink>> ReceiveSnapshot(raft::Index) override {
    Note([&] { receiving = true; });
    class Sink final : public SnapshotSink {
     public:
      explicit Sink(RecordingHost& host) : host_(host) {}
      ~Sink() override {
        host_.Note([&] { ++host_.sinks_ended; });
      }
      absl::Status Write(std::string_view bytes) override {
        bytes_ += bytes;
        return absl::OkStatus();
      }
      absl::Status Commit() override {
        host_.Note([&] { host_.received = std::move(bytes_); });
        return absl::OkStatus();
      }

     private:
      RecordingHost& host_;
      std::string bytes_;
    };
    return std::make_unique<Sink>(*this);
  }

  bool WaitFor(const std::function<bool()>& holds, base::Duration patience = kPatience) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, patience, holds);
  }
  template <typename F>
  void Note(F note) {
    const std::lock_guard lock(mutex_);
    note();
    changed_.notify_all();
  }

  std::atomic<bool> always_more_work{false};
  std::function<void()> on_round;  // set before the first peer is added
  std::function<void()> on_sync;   // likewise
  // Guarded by the lock of Note and WaitFor.
  bool woken = false;
  std::vector<raft::Message> messages;
  std::set<raft::NodeId> removed;
  std::vector<raft::NodeId> unreachable;
  std::vector<bool> snapshots_sent;
  bool self_removed = false;
  bool receiving = false;
  int sinks_ended = 0;
  std::string received;
  std::string database = "empty";

 private:
  mutable std::mutex mutex_;
  std::condition_variable changed_;
};

// A member's transport with its port.
class Endpoint {
 public:
  explicit Endpoint(raft::NodeId id, uint64_t cluster = kCluster)
      : id_(id), loops_(1), server_(loops_) {
    // The cluster's id, which etcd's handlers send with every answer, is added in front of the
    // transport's own part.
    front_ = std::make_unique<net::FunctionHandler>(
        [this, cluster](std::shared_ptr<net::HttpExchange> exchange) {
          exchange->AddHeader("X-Etcd-Cluster-Id", base::IdToHex(cluster));
          transport_->OnRequest(std::move(exchange));
        });
    net::ListenerOptions options;
    options.address = net::ListenAddress::Tcp("127.0.0.1", 0);
    options.http = front_.get();
    options.http2 = false;
    const auto listener = server_.Listen(std::move(options));
    EXPECT_OK(listener);
    url_ = fmt::format("http://127.0.0.1:{}", (*listener)->port());
    transport_ = std::make_unique<HttpTransport>(HttpTransportOptions{.peer_urls = {url_}});
    transport_->Open({.member_id = id, .cluster_id = cluster}, host);
  }
  ~Endpoint() {
    server_.Shutdown({});
    transport_->Close();
    loops_.Stop();
  }

  raft::NodeId id() const { return id_; }
  const std::string& url() const { return url_; }
  HttpTransport& transport() { return *transport_; }

  void Send(raft::NodeId to, raft::MessageType type, raft::Index index,
            std::vector<raft::Entry> entries = {}) {
    std::vector<raft::Message> messages;
    messages.push_back({.type = type,
                        .to = to,
                        .from = id_,
                        .term = 2,
                        .log_term = 2,
                        .index = index,
                        .entries = std::move(entries)});
    transport_->Send(std::move(messages));
  }

  RecordingHost host;

 private:
  const raft::NodeId id_;
  std::string url_;
  net::LoopPool loops_;
  net::Server server_;
  std::unique_ptr<net::FunctionHandler> front_;
  std::unique_ptr<HttpTransport> transport_;
};

class HttpTransportTest : public ::testing::Test {
 protected:
  HttpTransportTest() { base::SetLogLevel(base::LogLevel::kPanic); }

  static void Connect(Endpoint& a, Endpoint& b) {
    a.transport().AddPeer(b.id(), {b.url()});
    b.transport().AddPeer(a.id(), {a.url()});
  }
  // Sends a message until it arrives: a full pipeline drops it, and so does a stream that breaks.
  static bool SendUntilThere(Endpoint& from, Endpoint& to, raft::MessageType type,
                             raft::Index index, const std::vector<raft::Entry>& entries = {},
                             base::Duration resend = kResend) {
    const auto arrived = [&] {
      return std::any_of(to.host.messages.begin(), to.host.messages.end(), [&](const auto& m) {
        return m.from == from.id() && m.type == type && m.index == index;
      });
    };
    for (base::Duration waited{}; waited < kPatience; waited += resend) {
      from.Send(to.id(), type, index, entries);
      if (to.host.WaitFor(arrived, resend)) return true;
    }
    return false;
  }
  // The status and the body of a request by hand.
  static std::string Ask(Endpoint& to, std::string method, std::string path, Headers headers = {},
                         std::string body = "") {
    const net::Interrupt interrupt;
    const auto answer = net::FetchOnce(*base::ParseUrl(to.url()),
                                       {.method = std::move(method),
                                        .target = std::move(path),
                                        .headers = std::move(headers),
                                        .body = std::move(body)},
                                       {}, kPatience, 1 << 20, interrupt);
    if (!answer.ok()) return std::string(base::Message(answer.status()));
    return fmt::format("{} {}", answer->head.status, answer->body);
  }
  static Headers From(raft::NodeId id, raft::NodeId to = 1) {
    return {{"X-Server-From", base::IdToHex(id)},
            {"X-Server-Version", "3.7.3"},
            {"X-Min-Cluster-Version", "3.0.0"},
            {"X-Etcd-Cluster-ID", base::IdToHex(kCluster)},
            {"X-Raft-To", base::IdToHex(to)}};
  }
  static Headers With(Headers headers, std::string_view name, std::string value) {
    for (auto& [key, present] : headers) {
      if (key == name) present = value;
    }
    return headers;
  }
};

TEST_F(HttpTransportTest, MessagesArriveInBothDirectionsOverStreamsAndWithoutThem) {
  Endpoint one(1);
  Endpoint two(2);
  Connect(one, two);
  const auto entry = [](raft::Index i) {
    return std::vector<raft::Entry>{
        {.term = 2, .index = i + 1, .data = raft::Buffer::Own(std::to_string(i))}};
  };
  // Some go by the pipeline, before the streams are there; none may be mixed up.
  constexpr raft::Index kCount = 400;
  for (raft::Index i = 1; i < kCount; ++i) {
    one.Send(2, raft::MessageType::kApp, i, entry(i));
    two.Send(1, raft::MessageType::kAppResp, i);
    if (i % 40 == 0) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  // Raft copes with loss: what counts is that the newest gets through, whole.
  ASSERT_TRUE(SendUntilThere(one, two, raft::MessageType::kApp, kCount, entry(kCount)));
  ASSERT_TRUE(SendUntilThere(two, one, raft::MessageType::kAppResp, kCount));
  two.host.Note([&] {
    for (const raft::Message& m : two.host.messages) {
      EXPECT_EQ(m.from, 1u);
      ASSERT_EQ(m.entries.size(), 1u);
      EXPECT_EQ(m.entries[0].data.view(), std::to_string(m.index));
    }
  });
  // Not at once: a stream asked for before the other side knew of this one counts as a failure.
  bool active = false;
  for (int i = 0; !active && i < 6000; ++i) {
    active = one.transport().ActiveSince(2).has_value();
    if (!active) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  EXPECT_TRUE(active);
  EXPECT_FALSE(one.transport().ActiveSince(3).has_value());
}

TEST_F(HttpTransportTest, AProposalIsNotPostedAgainWhenItsResponseIsLost) {
  // A peer without streams that takes every message, and cuts the connection after a proposal.
  RecordingHost seen;
  net::FunctionHandler handler([&](const std::shared_ptr<net::HttpExchange>& exchange) {
    if (exchange->path() != "/raft") return exchange->Respond(404, "", "");
    exchange->ReadBody(1 << 20, [&seen, exchange](const absl::StatusOr<std::string>& body) {
      ASSERT_OK(body);
      ASSERT_OK_AND_ASSIGN(const raft::Message message, raft::DecodeMessage(*body));
      seen.OnMessage(message);
      message.type == raft::MessageType::kProp ? exchange->Abort() : exchange->Respond(204, "", "");
    });
  });
  net::LoopPool loops(1);
  net::Server server(loops);
  net::ListenerOptions options;
  options.address = net::ListenAddress::Tcp("127.0.0.1", 0);
  options.http = &handler;
  options.http2 = false;
  ASSERT_OK_AND_ASSIGN(const net::Listener* listener, server.Listen(std::move(options)));

  Endpoint one(1);
  one.transport().AddPeer(2, {fmt::format("http://127.0.0.1:{}", listener->port())});
  one.Send(2, raft::MessageType::kHeartbeatResp, 1);  // leaves a connection open
  EXPECT_TRUE(seen.WaitFor([&] { return !seen.messages.empty(); }));
  one.Send(2, raft::MessageType::kProp, 2);
  one.Send(2, raft::MessageType::kHeartbeatResp, 3);
  EXPECT_TRUE(seen.WaitFor([&] { return seen.messages.back().index == 3; }));
  seen.Note([&] { EXPECT_EQ(seen.messages.size(), 3u); });
  server.Shutdown({});
  loops.Stop();
}

TEST_F(HttpTransportTest, MessagesForAPeerThatDoesNotRespondAreLimitedInBytes) {
  std::vector<std::shared_ptr<net::HttpExchange>> unanswered;  // the loop's
  net::FunctionHandler handler([&](std::shared_ptr<net::HttpExchange> exchange) {
    unanswered.push_back(std::move(exchange));
  });
  net::LoopPool loops(1);
  net::Server server(loops);
  net::ListenerOptions options;
  options.address = net::ListenAddress::Tcp("127.0.0.1", 0);
  options.http = &handler;
  options.http2 = false;
  ASSERT_OK_AND_ASSIGN(const net::Listener* listener, server.Listen(std::move(options)));
  {
    Endpoint one(1);
    one.transport().AddPeer(2, {fmt::format("http://127.0.0.1:{}", listener->port())});
    one.Send(2, raft::MessageType::kHeartbeatResp, 1);  // the others wait behind it
    const raft::Entry large{.data = raft::Buffer::Own(std::string(8 << 20, 'x'))};
    for (int i = 0; i < 10; ++i) one.Send(2, raft::MessageType::kProp, 0, {large});
    one.host.Note([&] { EXPECT_EQ(one.host.unreachable.size(), 2u); });
  }
  server.Shutdown({});
  loops.Stop();
  unanswered.clear();
}

TEST_F(HttpTransportTest, AProposalThatIsPassedOnKeepsItsSender) {
  Endpoint one(1);
  Endpoint two(2);
  Connect(one, two);
  for (const raft::NodeId origin : {3u, 2u}) {  // a third member, and the receiver itself
    const auto arrived = [&] {
      return std::any_of(two.host.messages.begin(), two.host.messages.end(),
                         [&](const raft::Message& m) { return m.from == origin; });
    };
    bool there = false;
    for (base::Duration waited{}; !there && waited < kPatience; waited += kResend) {
      if (one.transport().ActiveSince(2))  // mostly by a stream then
        one.transport().Send({{.type = raft::MessageType::kProp, .to = 2, .from = origin}});
      there = two.host.WaitFor(arrived, kResend);
    }
    EXPECT_TRUE(there) << "from " << origin;
  }
}

TEST_F(HttpTransportTest, AReaderThatRunsRaftRoundsReturnsToItsStream) {
  Endpoint one(1);
  Endpoint two(2);
  two.host.always_more_work = true;
  Connect(one, two);
  // The first messages may go by the pipeline.
  raft::Index index = 0;
  while (!two.host.WaitFor([&] { return two.host.woken; }, std::chrono::milliseconds(10)))
    ASSERT_TRUE(SendUntilThere(one, two, raft::MessageType::kAppResp, ++index));
  EXPECT_TRUE(SendUntilThere(one, two, raft::MessageType::kAppResp, ++index));
}

TEST_F(HttpTransportTest, AReaderDoesNotRunWhatItsRoundsPostToAClientLoop) {
  net::LoopPool clients(1);
  Endpoint one(1);
  Endpoint two(2);
  int responses = 0;
  int on_reader = 0;
  two.host.always_more_work = true;
  two.host.on_round = [&] {
    clients.at(0).Post([&, reader = std::this_thread::get_id()] {
      two.host.Note([&] {
        ++responses;
        if (std::this_thread::get_id() == reader) ++on_reader;
      });
    });
  };
  Connect(one, two);
  while (!two.host.WaitFor([&] { return responses >= 30; }, std::chrono::milliseconds(10)))
    one.Send(2, raft::MessageType::kHeartbeat, 0);
  clients.Stop();
  two.host.Note([&] { EXPECT_EQ(on_reader, 0); });
}

TEST_F(HttpTransportTest, AppendsArriveInOrderWhileTheirReaderIsRelieved) {
  Endpoint one(1);
  Endpoint two(2);
  RecordingHost& host = two.host;
  bool syncing = false;
  bool synced = false;
  host.always_more_work = true;
  host.on_sync = [&] {
    host.Note([&] { syncing = true; });
    host.WaitFor([&] { return synced; }, 2 * kPatience);
  };
  Connect(one, two);
  while (!host.WaitFor([&] { return syncing; }, std::chrono::milliseconds(10)))
    one.Send(2, raft::MessageType::kApp, 0);  // until the stream is there

  one.Send(2, raft::MessageType::kApp, 1);
  two.transport().RelieveReaders();
  two.transport().RelieveReaders();
  EXPECT_TRUE(SendUntilThere(one, two, raft::MessageType::kApp, 2, {}, kPatience));
  host.Note([&] { synced = true; });
  for (raft::Index index = 3; index <= 5; ++index)
    EXPECT_TRUE(SendUntilThere(one, two, raft::MessageType::kApp, index, {}, kPatience));
  two.transport().Close();

  std::vector<raft::Index> indexes;
  host.Note([&] {
    for (const raft::Message& message : host.messages) indexes.push_back(message.index);
  });
  std::erase(indexes, 0);
  EXPECT_THAT(indexes, ::testing::ElementsAre(1, 2, 3, 4, 5));
}

TEST_F(HttpTransportTest, ALargeMessageDoesNotWaitForTheEndOfItsRound) {
  Endpoint one(1);
  Endpoint two(2);
  two.host.always_more_work = true;
  Connect(one, two);
  while (!two.host.WaitFor([&] { return two.host.woken; }, std::chrono::milliseconds(10)))
    one.Send(2, raft::MessageType::kAppResp, 0);  // until the stream is there

  // Each link heartbeat would take one message along: too few to pass.
  const base::Duration deadline = base::SystemClock().Monotonic() + kPatience;
  const raft::Entry entry{.data = raft::Buffer::Copy(std::string(100 << 10, 'x'))};
  for (raft::Index index = 1; index <= 100; ++index) {
    const net::InlinePosts round;
    one.Send(2, raft::MessageType::kProp, index, {entry});
    const auto arrived = [&] {
      return std::ranges::count(two.host.messages, index, &raft::Message::index) > 0;
    };
    ASSERT_TRUE(two.host.WaitFor(arrived, deadline - base::SystemClock().Monotonic()));
  }
}

TEST_F(HttpTransportTest, LargeEntriesPassWhole) {
  Endpoint one(1);
  Endpoint two(2);
  Connect(one, two);
  const std::string large(9 << 20, 'x');
  // The pipeline takes such a message as well as the stream.
  ASSERT_TRUE(SendUntilThere(one, two, raft::MessageType::kApp, 1,
                             {{.term = 2, .index = 2, .data = raft::Buffer::Copy(large)}}));
  two.host.Note([&] { EXPECT_EQ(two.host.messages[0].entries[0].data.view(), large); });
}

TEST_F(HttpTransportTest, AnEntryLargerThanTheQueueOfItsStreamPasses) {
  Endpoint one(1);
  Endpoint two(2);
  two.host.always_more_work = true;
  Connect(one, two);
  while (!two.host.WaitFor([&] { return two.host.woken; }, std::chrono::milliseconds(10)))
    one.Send(2, raft::MessageType::kAppResp, 0);  // until the stream is there

  const raft::Entry entry{.data = raft::Buffer::Own(std::string(129 << 20, 'x'))};
  EXPECT_TRUE(SendUntilThere(one, two, raft::MessageType::kProp, 1, {entry}, kPatience / 3));
}

TEST_F(HttpTransportTest, ASnapshotCarriesItsDatabase) {
  Endpoint one(1);
  Endpoint two(2);
  Connect(one, two);
  std::string database;
  for (int i = 0; database.size() < (20 << 20); ++i) database += std::to_string(i);
  one.host.Note([&] { one.host.database = database; });
  one.Send(2, raft::MessageType::kSnap, 0);
  ASSERT_TRUE(two.host.WaitFor([&] { return !two.host.messages.empty(); }));
  ASSERT_TRUE(one.host.WaitFor([&] { return !one.host.snapshots_sent.empty(); }));
  EXPECT_TRUE(one.host.snapshots_sent[0]);
  EXPECT_EQ(two.host.received, database);
  EXPECT_EQ(two.host.messages[0].type, raft::MessageType::kSnap);
  EXPECT_EQ(two.host.messages[0].snapshot->metadata.index, 9u);
}

TEST_F(HttpTransportTest, ClosesWhileASnapshotArrives) {
  Endpoint one(1);
  const auto snapshot = std::make_shared<raft::Snapshot>(
      raft::Snapshot{.metadata = {.conf_state = {.voters = {1, 2}}, .index = 9, .term = 2}});
  const std::string head = EncodeSnapshotHead(
      {.type = raft::MessageType::kSnap, .to = 1, .from = 2, .term = 2, .snapshot = snapshot});
  const net::Interrupt interrupt;
  ASSERT_OK_AND_ASSIGN(const auto client,
                       net::HttpClient::Connect(*base::ParseUrl(one.url()), {}, interrupt));
  client->set_timeout(kPatience);
  ASSERT_OK(client->SendRequest({.method = "POST",
                                 .target = "/raft/snapshot",
                                 .headers = From(2),
                                 .body_bytes = head.size() + 100}));
  ASSERT_OK(client->SendBody(head + "some of it"));
  ASSERT_TRUE(one.host.WaitFor([&] { return one.host.receiving; }));
  one.transport().Close();
  ASSERT_OK_AND_ASSIGN(const net::HttpResponseHead answer, client->ReadHead());
  EXPECT_EQ(answer.status, 500);
  EXPECT_EQ(one.host.received, "");
}

TEST_F(HttpTransportTest, ASnapshotThatBreaksOffIsDiscarded) {
  Endpoint one(1);
  const auto snapshot = std::make_shared<raft::Snapshot>(
      raft::Snapshot{.metadata = {.conf_state = {.voters = {1, 2}}, .index = 9, .term = 2}});
  const std::string head = EncodeSnapshotHead(
      {.type = raft::MessageType::kSnap, .to = 1, .from = 2, .term = 2, .snapshot = snapshot});
  const net::Interrupt interrupt;
  // More often than there is room for receivers, with a length and with chunks, as etcd sends.
  for (int round = 1; round <= 6; ++round) {
    ASSERT_OK_AND_ASSIGN(auto client,
                         net::HttpClient::Connect(*base::ParseUrl(one.url()), {}, interrupt));
    const std::string part = head + "some of it";
    std::string request = "POST /raft/snapshot HTTP/1.1\r\nHost: one\r\n";
    for (const auto& [name, value] : From(2)) request += fmt::format("{}: {}\r\n", name, value);
    request += round % 2 == 0 ? fmt::format("Content-Length: {}\r\n\r\n{}", part.size() + 1, part)
                              : fmt::format("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{}\r\n",
                                            part.size(), part);
    ASSERT_OK(client->WriteAll(request));
    ASSERT_TRUE(one.host.WaitFor([&] { return std::exchange(one.host.receiving, false); }));
    client.reset();
    ASSERT_TRUE(one.host.WaitFor([&] { return one.host.sinks_ended == round; }));
  }
  EXPECT_EQ(one.host.received, "");
  EXPECT_TRUE(one.host.messages.empty());
}

TEST_F(HttpTransportTest, RemovedPeersAreFreed) {
  const auto open_files = [] {
    return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {});
  };
  Endpoint one(1);
  const std::string closed_port = Endpoint(2).url();
  const auto before = open_files();
  for (raft::NodeId id = 10; id < 30; ++id) {
    one.transport().AddPeer(id, {closed_port});
    one.transport().RemovePeer(id);
  }
  const base::Duration deadline = base::SystemClock().Monotonic() + kPatience;
  while (open_files() > before && base::SystemClock().Monotonic() < deadline)
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  EXPECT_LE(open_files(), before);
}

TEST_F(HttpTransportTest, WhoCannotBeReachedIsReported) {
  Endpoint one(1);
  one.transport().AddPeer(2, {"http://127.0.0.1:1"});
  one.Send(2, raft::MessageType::kHeartbeat, 0);
  EXPECT_TRUE(one.host.WaitFor([&] { return !one.host.unreachable.empty(); }));
  one.Send(2, raft::MessageType::kSnap, 0);
  EXPECT_TRUE(one.host.WaitFor([&] { return !one.host.snapshots_sent.empty(); }));
  EXPECT_FALSE(one.host.snapshots_sent[0]);
  // Nor one that nobody knows.
  one.Send(3, raft::MessageType::kSnap, 0);
  EXPECT_TRUE(one.host.WaitFor([&] { return one.host.snapshots_sent.size() == 2; }));
}

TEST_F(HttpTransportTest, ARemovedMemberLearnsOfIt) {
  Endpoint one(1);
  Endpoint two(2);
  one.host.Note([&] { one.host.removed.insert(2); });
  two.transport().AddPeer(1, {one.url()});
  EXPECT_TRUE(two.host.WaitFor([&] { return two.host.self_removed; }));
}

TEST_F(HttpTransportTest, ANewStreamTakesThePlaceOfAnOlderOne) {
  Endpoint one(1);
  {
    Endpoint two(2);
    Connect(one, two);
    ASSERT_TRUE(SendUntilThere(one, two, raft::MessageType::kHeartbeat, 0));
  }
  // The same member again, elsewhere.
  Endpoint again(2);
  Connect(one, again);
  ASSERT_TRUE(SendUntilThere(one, again, raft::MessageType::kHeartbeat, 0));
  one.transport().RemovePeer(2);
  EXPECT_FALSE(one.transport().ActiveSince(2).has_value());
}

TEST_F(HttpTransportTest, APeerStaysActiveWhenItReplacesAStreamThatIsStillOpen) {
  Endpoint one(1);
  Endpoint two(2);
  Connect(one, two);
  std::optional<base::Duration> since;
  for (base::Duration waited{}; !since && waited < kPatience; waited += kResend / 100) {
    std::this_thread::sleep_for(kResend / 100);
    since = one.transport().ActiveSince(2);
  }
  ASSERT_TRUE(since.has_value());

  // This stream replaces that of two, which then replaces this one.
  const net::Interrupt interrupt;
  ASSERT_OK_AND_ASSIGN(const auto client,
                       net::HttpClient::Connect(*base::ParseUrl(one.url()), {}, interrupt));
  client->set_timeout(kPatience);
  ASSERT_OK(client->SendRequest({.target = "/raft/stream/message/2", .headers = From(2)}));
  ASSERT_OK(client->ReadHead());
  while (!client->ReadSome().value_or("").empty()) {
  }
  ASSERT_TRUE(SendUntilThere(one, two, raft::MessageType::kHeartbeat, 0));
  EXPECT_EQ(one.transport().ActiveSince(2), since);
}

TEST_F(HttpTransportTest, StreamsAreRefusedAsByEtcd) {
  Endpoint one(1);
  one.transport().AddPeer(2, {"http://127.0.0.1:1"});
  one.host.Note([&] { one.host.removed.insert(9); });
  const std::string path = "/raft/stream/message/";
  EXPECT_EQ(Ask(one, "POST", path + "2", From(2)), "405 Method Not Allowed\n");
  EXPECT_EQ(Ask(one, "GET", path + "2"), "412 incompatible version\n");
  EXPECT_EQ(Ask(one, "GET", path + "2", With(From(2), "X-Server-Version", "2.3.7")),
            "412 incompatible version\n");
  EXPECT_EQ(Ask(one, "GET", path + "2", With(From(2), "X-Min-Cluster-Version", "3.8.0")),
            "412 incompatible version\n");
  EXPECT_EQ(Ask(one, "GET", path + "2", With(From(2), "X-Server-Version", "abc")), "EOF");
  EXPECT_EQ(Ask(one, "GET", path + "2", With(From(2), "X-Etcd-Cluster-ID", "78")),
            "412 cluster ID mismatch\n");
  EXPECT_EQ(Ask(one, "GET", "/raft/stream/other/2", From(2)), "404 invalid path\n");
  EXPECT_EQ(Ask(one, "GET", "/raft/stream/message", From(2)), "404 invalid path\n");
  EXPECT_EQ(Ask(one, "GET", path + "xyz", From(2)), "404 invalid from\n");
  EXPECT_EQ(Ask(one, "GET", path + "9", From(9)), "410 removed member\n");
  EXPECT_EQ(Ask(one, "GET", path + "3", From(3)), "404 error sender not found\n");
  EXPECT_EQ(Ask(one, "GET", path + "2", From(2, /*to=*/5)), "412 to field mismatch\n");
  EXPECT_EQ(Ask(one, "GET", "/raft/other", From(2)), "404 404 page not found\n");
}

TEST_F(HttpTransportTest, MessagesAndSnapshotsAreRefusedAsByEtcd) {
  Endpoint one(1);
  one.host.Note([&] { one.host.removed.insert(9); });
  const auto encoded = [](raft::NodeId to, raft::NodeId from, raft::MessageType type) {
    std::string bytes;
    raft::EncodeMessage({.type = type, .to = to, .from = from, .term = 1}, &bytes);
    return bytes;
  };
  const raft::MessageType heartbeat = raft::MessageType::kHeartbeat;
  EXPECT_EQ(Ask(one, "GET", "/raft", From(2)), "405 Method Not Allowed\n");
  EXPECT_EQ(Ask(one, "POST", "/raft", From(2), "\xff\xff"),
            "400 error unmarshalling raft message\n");
  EXPECT_EQ(Ask(one, "POST", "/raft", From(2), encoded(5, 2, heartbeat)),
            "500 error processing raft message\n");
  EXPECT_EQ(Ask(one, "POST", "/raft", From(9), encoded(1, 9, heartbeat)),
            "500 error processing raft message\n");
  EXPECT_EQ(Ask(one, "POST", "/raft", From(2), encoded(1, 2, raft::MessageType::kHup)), "204 ");
  EXPECT_EQ(Ask(one, "POST", "/raft", From(2), encoded(1, 2, raft::MessageType::kSnap)), "204 ");
  EXPECT_TRUE(one.host.messages.empty());
  EXPECT_EQ(Ask(one, "POST", "/raft", From(2), encoded(1, 2, heartbeat)), "204 ");
  EXPECT_EQ(one.host.messages.size(), 1u);

  EXPECT_EQ(Ask(one, "POST", "/raft/snapshot", From(2), "short"),
            "400 failed to decode raft message (unexpected EOF)\n");
  EXPECT_EQ(Ask(one, "POST", "/raft/snapshot", From(2), std::string(8, '\x7f')),
            "400 failed to decode raft message (rafthttp: error limit exceeded)\n");
  std::string body = EncodeSnapshotHead({.type = heartbeat, .to = 1, .from = 2});
  EXPECT_EQ(Ask(one, "POST", "/raft/snapshot", From(2), body), "400 wrong raft message type\n");
}

TEST_F(HttpTransportTest, AnUnknownSenderThatGivesItsUrlGetsAnswers) {
  Endpoint one(1);
  Endpoint two(2);
  // Two knows one, one does not know two yet.
  two.transport().AddPeer(1, {one.url()});
  ASSERT_TRUE(SendUntilThere(two, one, raft::MessageType::kVote, 1));
  EXPECT_TRUE(SendUntilThere(one, two, raft::MessageType::kVoteResp, 1));
}

TEST_F(HttpTransportTest, QuestionsAreAnswered) {
  Endpoint one(1);
  Endpoint two(2);
  const auto answer = one.transport().Ask(two.url(), {.path = "/raft/nothing"}, kPatience);
  ASSERT_OK(answer);
  EXPECT_EQ(answer->status, 404);
  EXPECT_EQ(answer->cluster_id, "77");
  EXPECT_THAT(std::string(base::Message(
                  one.transport().Ask("http://127.0.0.1:1", {.path = "/"}, kPatience).status())),
              HasSubstr("dial tcp 127.0.0.1:1: connect: connection refused"));
}

}  // namespace
}  // namespace peer
