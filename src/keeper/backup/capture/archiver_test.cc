// What an archiver says of the time up to which it is complete, while its watch falls behind.
#include "capture/archiver.h"

#include <algorithm>
#include <map>

#include "base/testing.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"
#include "support/memory_files.h"

namespace capture {
namespace {

using std::chrono::seconds;

// A cluster of one member whose watch sends only what the test releases, with its clock.
class SlowWatchTest : public testing::Test, public base::Clock, public Network, public ArchiveSink {
 protected:
  using Message = google::protobuf::MessageLite;

  struct Watch final : client::Stream {
    explicit Watch(SlowWatchTest& owner) : test(owner) {}
    absl::Status Write(const Message&) override { return absl::OkStatus(); }
    void WritesDone() override {}
    ReadResult Read(Message* message, base::Duration) override {
      if (test.sent_ == test.released_) return ReadResult::kTimeout;
      auto& response = static_cast<etcdserverpb::WatchResponse&>(*message);
      response.Clear();
      response.mutable_header()->set_cluster_id(1);
      mvccpb::KeyValue& kv = *response.add_events()->mutable_kv();
      kv.set_key("key");
      kv.set_mod_revision(++test.sent_);
      return ReadResult::kMessage;
    }
    absl::Status Finish() override { return absl::OkStatus(); }
    void Cancel() override {}
    SlowWatchTest& test;
  };

  struct Member final : client::Client {
    explicit Member(SlowWatchTest& owner) : test(owner) {}
    absl::Status CallRaw(std::string_view method, const Message&, Message* response,
                         const client::CallOptions&) override {
      if (method == client::kMemberList.name) return absl::OkStatus();
      const int64_t revision = test.revision_;
      if (method == client::kRange.name) test.Lag();
      etcdserverpb::ResponseHeader* const header =
          method == client::kStatus.name
              ? static_cast<etcdserverpb::StatusResponse*>(response)->mutable_header()
              : static_cast<etcdserverpb::RangeResponse*>(response)->mutable_header();
      header->set_cluster_id(1);
      header->set_revision(revision);
      return absl::OkStatus();
    }
    absl::StatusOr<std::unique_ptr<client::Stream>> OpenStream(
        std::string_view, const client::CallOptions&) override {
      return std::make_unique<Watch>(test);
    }
    const std::vector<std::string>& endpoints() const override { return names; }
    SlowWatchTest& test;
    std::vector<std::string> names = {"unix://no-such-member:0"};
  };

  base::Duration Monotonic() const override { return now_; }
  base::Duration Wall() const override { return now_; }
  absl::StatusOr<std::unique_ptr<client::Client>> Connect(client::Options) override {
    return std::make_unique<Member>(*this);
  }
  void CallAll(size_t count, absl::FunctionRef<void(size_t)> call) override {
    for (size_t i = 0; i < count; ++i) call(i);
  }
  void Sleep(base::Duration time) override { now_ += time; }

  std::string NewPath(const std::string& name) override { return "/" + base::BaseName(name); }
  absl::Status Segment(catalog::Object object, const std::string&) override {
    // It was not there yet, and neither was the next one.
    Claim(object.last_revision - 1, object.last_seen.from);
    return absl::OkStatus();
  }
  void Seen(const WholeRevision&, uint64_t) override {}
  void Watched(const ArchivePosition& position, base::Duration at) override {
    Claim(position.revision, at);
    complete_at_ = at;
  }
  void Covered(base::Duration at) override { covered_at_ = at; }

  // That no revision after this one was there at that time. The archiver measures once a second.
  void Claim(int64_t revision, base::Duration at) {
    const auto next = written_.find(revision + 1);
    if (next == written_.end()) return;
    EXPECT_LE(at.count(), (next->second + seconds(1)).count()) << "revision " << revision;
  }

  void SetUp() override {
    client::Options options;
    options.endpoints = Member(*this).names;
    ASSERT_OK_AND_ASSIGN(cluster_, Cluster::Open(options, {}, *this));
    archiver_ = std::make_unique<Archiver>(*cluster_, files_, *this, random_,
                                           ArchiverOptions{.cluster = "c",
                                                           .timeline = {.cluster_id = 1},
                                                           .writer = "00000000000000aa",
                                                           .segment_every = seconds(2),
                                                           .position = {.revision = 1, .at = now_}},
                                           *this);
    Archive();
  }
  // One a second.
  void Write() {
    written_[++revision_] = now_;
    now_ += seconds(1);
  }
  // A member that applies each write `lag_` seconds late takes that long for a linearizable read.
  void Lag() {
    for (int i = 0; i < lag_; ++i) {
      Write();
      released_ = std::max(released_, revision_ - lag_);
    }
  }
  void Archive() {
    for (int i = 0; i < 3; ++i) ASSERT_FALSE(archiver_->Step().has_value());
  }

  base::Duration now_ = seconds(1000);
  int64_t revision_ = 1;
  int64_t released_ = 1;
  int64_t sent_ = 1;
  int lag_ = 0;
  std::map<int64_t, base::Duration> written_;
  base::Duration complete_at_{0};
  base::Duration covered_at_ = now_;
  test_support::MemoryFiles files_;
  base::SeededRandom random_{1};
  std::unique_ptr<Cluster> cluster_;
  std::unique_ptr<Archiver> archiver_;
};

TEST_F(SlowWatchTest, AnArchiveThatFallsBehindIsCompleteOnlyUpToWhatItHas) {
  for (int i = 0; i < 60; ++i) {
    Write();
    released_ += i % 2;
    Archive();
  }
  EXPECT_GE(complete_at_.count(), written_.at(released_ - 3).count()) << "yet it moves on";

  for (int i = 0; i < 40; ++i) {
    released_ = std::min(revision_, released_ + 1);
    now_ += seconds(1);
    Archive();
  }
  EXPECT_EQ(complete_at_.count(), now_.count());
}

TEST_F(SlowWatchTest, AWatchThatKeepsUpIsCoveredWithEverySegment) {
  // Segments drift against the measurements, so in this time they meet at every distance.
  for (int i = 0; i < 30000; ++i) {
    released_ = std::max<int64_t>(1, ++revision_ - 3);
    now_ += std::chrono::milliseconds(10);
    Archive();
    ASSERT_LE(now_ - covered_at_, std::chrono::milliseconds(2200)) << "step " << i;
  }
}

TEST_F(SlowWatchTest, AMemberThatLagsBehindItsLeaderCoversNothingLater) {
  lag_ = 4;
  for (int i = 0; i < 40; ++i) {
    Write();
    released_ = std::max(released_, revision_ - lag_);
    Archive();
    while (sent_ < released_) Archive();
    ASSERT_LE(covered_at_, written_.at(sent_ + 1) + seconds(1)) << "step " << i;
  }
  EXPECT_GT(covered_at_, now_ - seconds(20)) << "yet it moves on";
}

TEST_F(SlowWatchTest, WhatQueuedUpDuringAPauseIsNotTakenForNew) {
  for (int i = 0; i < 15; ++i) Write();
  for (int i = 0; i < 10; ++i) {
    ++released_;
    Archive();
    now_ += seconds(1);
  }
  EXPECT_GT(complete_at_.count(), 0);
}

}  // namespace
}  // namespace capture
