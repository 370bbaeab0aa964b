// A member's disk and the rest of its cluster, for the tests of this folder. One thread.
#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/status.h"
#include "base/testing.h"
#include "replace/replace.h"
#include "support/memory_files.h"

namespace replace {

inline constexpr uint64_t kCluster = 77;
inline constexpr char kOwnUrl[] = "http://m1:2380";

inline cluster::Member Started(uint64_t id) {
  return {.id = id,
          .peer_urls = {fmt::format("http://m{}:2380", id)},
          .name = fmt::format("m{}", id),
          .client_urls = {fmt::format("http://m{}:2379", id)}};
}

// Member `id` at the URL under test, before its first start.
inline cluster::Member Unused(uint64_t id, bool is_learner = true) {
  return {.id = id, .peer_urls = {kOwnUrl}, .is_learner = is_learner};
}

// Members 2 and 3 of a cluster whose member 1 is under test, and the time.
class FakeOthers final : public Others, public base::Clock {
 public:
  std::vector<cluster::Member> members = {Started(1), Started(2), Started(3)};
  std::set<uint64_t> up = {2, 3};
  std::set<uint64_t> callers = {2, 3};
  std::set<uint64_t> serving = {2, 3};
  std::set<uint64_t> corrupt;
  std::set<int64_t> leases;
  absl::Status refusal;  // of a removal
  bool loses_responses = false;
  bool promotes = true;
  int changes = 0;
  base::Duration now = std::chrono::hours(500000);
  base::Duration deadline{};

  std::vector<PeerView> other_views;
  std::vector<PeerCall> other_calls;
  std::map<std::string, std::deque<absl::Status>> failures;  // of the next requests of a kind
  std::function<void(Quorum&)> on_quorum = [](Quorum&) {};
  std::function<void()> on_remove = [] {};
  std::function<void()> on_pause = [] {};

  std::vector<std::set<std::string>> viewed;
  std::map<std::string, std::vector<std::string>> requests;  // the URLs, by kind
  std::vector<int64_t> pauses_ms;

  cluster::Member* own() {
    for (cluster::Member& member : members) {
      if (member.peer_urls[0] == kOwnUrl) return &member;
    }
    return nullptr;
  }

  base::Duration Monotonic() const override { return now; }
  base::Duration Wall() const override { return now; }

  std::vector<PeerView> Views(const std::set<std::string>& urls) override {
    viewed.push_back(urls);
    CHECK(viewed.size() < 1000);  // a loop without a pause would never reach the deadline
    std::vector<PeerView> views;
    for (const PeerView& view : other_views) {
      if (urls.contains(view.url)) views.push_back(view);
    }
    for (const uint64_t id : up) {
      const std::string url = Started(id).peer_urls[0];
      if (urls.contains(url)) views.push_back({url, {kCluster, members}});
    }
    return views;
  }
  std::vector<PeerCall> RecentCalls() override {
    std::vector<PeerCall> calls = other_calls;
    for (const uint64_t id : callers) {
      if (own() != nullptr && up.contains(id))
        calls.push_back({id, own()->id, kCluster, Started(id).peer_urls});
    }
    return calls;
  }
  absl::StatusOr<Quorum> AskQuorum(const std::string& url) override {
    RETURN_IF_ERROR(Receive("quorum", url));
    if (up.size() < 2) return absl::DeadlineExceededError("i/o timeout");
    Quorum quorum{url, {kCluster, members}, 1 << 20, corrupt, 1000, 5, {}};
    if (leases.contains(PromotionLeaseOf(last_id_))) quorum.future_voters = {last_id_};
    on_quorum(quorum);
    return quorum;
  }
  absl::StatusOr<uint64_t> MemberIdAt(const std::string& url) override {
    RETURN_IF_ERROR(Receive("id", url));
    for (const uint64_t id : serving) {
      if (Started(id).client_urls[0] == url) return id;
    }
    return absl::UnavailableError("connection refused");
  }
  absl::Status Remove(const std::string& url, uint64_t id) override {
    RETURN_IF_ERROR(Receive("remove", url));
    on_remove();
    RETURN_IF_ERROR(refusal);
    EXPECT_EQ(id, own()->id);
    std::erase_if(members, [id](const cluster::Member& member) { return member.id == id; });
    return Respond();
  }
  absl::StatusOr<uint64_t> AddLearner(const std::string& url,
                                      const std::vector<std::string>& urls) override {
    RETURN_IF_ERROR(Receive("add", url));
    EXPECT_EQ(own(), nullptr);
    members.push_back({.id = ++last_id_, .peer_urls = urls, .is_learner = true});
    RETURN_IF_ERROR(Respond());
    return last_id_;
  }
  absl::Status Promote(const std::string& url, uint64_t) override {
    RETURN_IF_ERROR(Receive("promote", url));
    if (!promotes) return absl::UnavailableError("not yet");
    own()->is_learner = false;
    return Respond();
  }
  absl::Status GrantLease(const std::string& url, int64_t lease, base::Duration) override {
    RETURN_IF_ERROR(Receive("grant", url));
    leases.insert(lease);
    return absl::OkStatus();
  }
  absl::Status RevokeLease(const std::string& url, int64_t lease) override {
    RETURN_IF_ERROR(Receive("revoke", url));
    leases.erase(lease);
    return absl::OkStatus();
  }
  absl::Status DisarmCorrupt(const std::string& url, uint64_t id) override {
    RETURN_IF_ERROR(Receive("disarm", url));
    EXPECT_NE(id, own()->id);
    corrupt.erase(id);
    return absl::OkStatus();
  }
  absl::Status Pause(base::Duration duration) override {
    now += duration;
    pauses_ms.push_back(duration / std::chrono::milliseconds(1));
    on_pause();
    return now < deadline ? absl::OkStatus() : absl::CancelledError("still waiting");
  }

 private:
  absl::Status Receive(const std::string& kind, const std::string& url) {
    requests[kind].push_back(url);
    std::deque<absl::Status>& next = failures[kind];
    if (next.empty()) return absl::OkStatus();
    absl::Status failure = next.front();
    next.pop_front();
    return failure;
  }

  absl::Status Respond() {
    ++changes;
    return loses_responses ? absl::DeadlineExceededError("i/o timeout") : absl::OkStatus();
  }

  uint64_t last_id_ = 100;
};

// A member whose flags name only itself.
struct World {
  test_support::MemoryFiles files;
  FakeOthers others;
  std::string wal_dir;
  bool joins = false;

  std::string SegmentPath() const {
    return (wal_dir.empty() ? "/data/member/wal" : wal_dir) +
           "/0000000000000000-0000000000000000.wal";
  }
  void Damage() {
    files.Put(SegmentPath(), "old segment");
    files.Put("/data/member/log-lost", "old marker");
  }
  size_t Copies(std::string_view contents) const {
    const std::vector<std::string> paths = files.AllPaths();
    return static_cast<size_t>(std::count_if(paths.begin(), paths.end(), [&](const auto& path) {
      return files.Contents(path).value_or("") == contents;
    }));
  }

  member::MemberOptions Options() {
    return {.name = "m1",
            .data_dir = "/data",
            .wal_dir = wal_dir,
            .peer_urls = {kOwnUrl},
            .initial_cluster = {{"m1", {kOwnUrl}}},
            .cluster_record = "/etc/record",
            .join_existing = joins,
            .files = &files,
            .clock = &others};
  }

  // A start as the server makes it. The member publishes itself once it has a log.
  absl::StatusOr<StartKind> Start() {
    others.deadline = others.now + std::chrono::seconds(20);
    member::MemberOptions options = Options();
    ASSIGN_OR_RETURN(const StartKind kind, PrepareStart(std::nullopt, others, &options));
    if (kind == StartKind::kFirstStart) return kind;
    cluster::Member& own = *others.own();
    if (kind == StartKind::kJoin) {
      EXPECT_TRUE(options.join_existing && own.client_urls.empty());
      EXPECT_EQ(options.initial_cluster.size(), others.members.size());
      EXPECT_FALSE(base::Exists(files, SegmentPath()));
      files.Put(SegmentPath(), "new segment");
      own.name = "m1";
      own.client_urls = Started(1).client_urls;
    }
    RETURN_IF_ERROR(FinishStart(options, own.id, others, [&]() -> absl::StatusOr<Standing> {
      auto view = std::make_shared<cluster::Membership::View>();
      for (const cluster::Member& member : others.members) view->members[member.id] = member;
      return Standing{.membership = view,
                      .leader = 2,
                      .is_learner = own.is_learner,
                      .has_promotion_lease = others.leases.contains(PromotionLeaseOf(own.id))};
    }));
    return kind;
  }
};

}  // namespace replace
