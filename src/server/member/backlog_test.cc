// A follower whose applying stands still, with its real threads. The test plays the leader.
#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <future>
#include <mutex>
#include <string>
#include <vector>

#include "member/fixture_for_test.h"

namespace member {
namespace {

class ScriptedLeader final : public peer::Transport {
 public:
  void Open(const peer::Identity& identity, peer::Host& host) override {
    follower_ = identity.member_id;
    host_ = &host;
  }
  void Send(std::vector<raft::Message> messages) override {
    const std::lock_guard lock(mutex_);
    for (const raft::Message& message : messages) {
      if (message.type != raft::MessageType::kAppResp) continue;
      if (message.reject) ++rejections_;
      if (!message.reject) acknowledged_ = std::max(acknowledged_, message.index);
    }
    responded_.notify_all();
  }

  // Offers committed puts after `last`; returns the follower's last index once it has handled them.
  raft::Index Append(raft::NodeId from, raft::Index last) {
    constexpr raft::Index kEntries = 20;  // too many to be applied inline
    raft::Message append{.type = raft::MessageType::kApp,
                         .to = follower_,
                         .from = from,
                         .term = 2,
                         .log_term = last > 2 ? 2u : 1u,
                         .index = last,
                         .commit = last + kEntries};
    pb::PutRequest put;
    put.set_key("k");
    put.set_value(std::string(500, 'v'));
    for (raft::Index index = last + 1; index <= last + kEntries; ++index) {
      const std::string data = EncodeRequest(RequestKind::kPut, put.SerializeAsString(), index);
      append.entries.push_back({.term = 2, .index = index, .data = raft::Buffer::Copy(data)});
    }
    host_->OnMessage(std::move(append));
    return AwaitWrites(from);
  }

 private:
  // Unlike a heartbeat's response, a rejection waits for the writes before it.
  raft::Index AwaitWrites(raft::NodeId from) {
    host_->OnMessage({.type = raft::MessageType::kApp,
                      .to = follower_,
                      .from = from,
                      .term = 2,
                      .log_term = 2,
                      .index = 1'000'000});
    std::unique_lock lock(mutex_);
    responded_.wait(lock, [this] { return rejections_ > 0; });
    --rejections_;
    return acknowledged_;
  }

  raft::NodeId follower_ = raft::kNoNode;
  peer::Host* host_ = nullptr;
  std::mutex mutex_;
  std::condition_variable responded_;
  raft::Index acknowledged_ = 0;  // guarded by mutex_
  int rejections_ = 0;            // guarded by mutex_
};

class StallingObserver final : public MemberObserver {
 public:
  void OnFatal(const absl::Status& status) override { ADD_FAILURE() << status; }
  void OnMembership(const std::string&, const cluster::Member&) override {
    if (++members_ == 2) founded.set_value();
  }
  void OnApplied(std::string_view, base::Duration, bool) override { resumed_.wait(); }

  std::promise<void> founded;
  std::promise<void> resume;

 private:
  std::atomic<int> members_{0};
  const std::shared_future<void> resumed_ = resume.get_future().share();
};

TEST(BacklogTest, AFollowerThatCannotApplyTakesNoMoreEntries) {
  TestMember t;  // its clock stands still, so no election begins
  t.options.log_bytes_max = 32 << 10;
  t.options.initial_cluster["leader"] = {"http://127.0.0.2:2380"};
  ScriptedLeader leader;
  StallingObserver observer;
  ASSERT_OK_AND_ASSIGN(const auto follower, Member::Start(t.options, leader, observer));
  observer.founded.get_future().wait();
  const std::vector<uint64_t> voters = follower->membership()->Voters();
  const uint64_t leader_id = voters[0] == follower->id() ? voters[1] : voters[0];

  raft::Index last = 2;
  for (int i = 0; i < 20; ++i) last = leader.Append(leader_id, last);
  EXPECT_GT(last, 40u);
  EXPECT_LE(last, 102u);

  observer.resume.set_value();
  const raft::Index stalled_at = last;
  while (last == stalled_at) last = leader.Append(leader_id, last);
  EXPECT_OK(follower->Stop());
}

}  // namespace
}  // namespace member
