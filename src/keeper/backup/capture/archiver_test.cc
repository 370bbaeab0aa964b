// What an archiver says of the time up to which it is complete, while its watch falls behind, and
// how its revisions get their digests.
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
      if (test.leased_) kv.set_lease(test.sent_);
      test.now_ += test.time_per_message_;
      return ReadResult::kMessage;
    }
    absl::Status Finish() override { return absl::OkStatus(); }
    void Cancel() override {}
    SlowWatchTest& test;
  };

  struct Member final : client::Client {
    explicit Member(SlowWatchTest& owner) : test(owner) {}
    absl::Status CallRaw(std::string_view method, const Message& request, Message* response,
                         const client::CallOptions&) override {
      if (method == client::kMemberList.name || method == client::kAuthStatus.name)
        return absl::OkStatus();
      if (method == client::kLeaseTimeToLive.name) {
        ++test.leases_asked_;
        if (!test.in_round_) test.now_ += test.round_trip_;
        static_cast<etcdserverpb::LeaseTimeToLiveResponse*>(response)->set_grantedttl(10);
        return absl::OkStatus();
      }
      if (method == client::kRange.name &&
          static_cast<const etcdserverpb::RangeRequest&>(request).serializable()) {
        return test.keys_error_;
      }
      if (method == client::kRange.name && !test.quorum_error_.ok()) return test.quorum_error_;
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
    in_round_ = true;
    for (size_t i = 0; i < count; ++i) call(i);
    in_round_ = false;
    now_ += round_trip_;
  }
  void Sleep(base::Duration time) override { now_ += time; }

  std::string NewPath(const std::string& name) override { return "/" + base::BaseName(name); }
  absl::Status Segment(catalog::Object object, const std::string&) override {
    // It was not there yet, and neither was the next one.
    Claim(object.last_revision - 1, object.last_seen.from);
    segments_.push_back(std::move(object));
    return absl::OkStatus();
  }
  void Seen(const WholeRevision&, uint64_t) override {}
  void KeysRead(const States&, const ArchivePosition& position) override { read_at_ = position; }
  absl::Status Witness(const catalog::Witness& witness) override {
    witnesses_.push_back(witness);
    return absl::OkStatus();
  }
  void Rights(uint64_t) override {}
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
    BeginRun();
    Archive();
  }
  void BeginRun(const std::vector<KnownState>& expected = {}, ReadBudget* budget = nullptr) {
    archiver_ = std::make_unique<Archiver>(*cluster_, files_, *this, random_,
                                           ArchiverOptions{.cluster = "c",
                                                           .timeline = {.cluster_id = 1},
                                                           .writer = "00000000000000aa",
                                                           .segment_every = seconds(2),
                                                           .position = {.revision = 1, .at = now_},
                                                           .expected = expected,
                                                           .read_budget = budget},
                                           *this);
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
  bool leased_ = false;  // each revision has a new lease
  int64_t leases_asked_ = 0;
  base::Duration round_trip_{0};  // of a look-up of a lease, or of all calls of a CallAll
  bool in_round_ = false;
  base::Duration time_per_message_{0};
  absl::Status keys_error_;
  absl::Status quorum_error_;
  std::vector<catalog::Object> segments_;
  std::vector<catalog::Witness> witnesses_;
  ArchivePosition read_at_;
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

TEST_F(SlowWatchTest, ItKeepsUpWithManyNewLeasesInEachRoundTrip) {
  leased_ = true;
  round_trip_ = std::chrono::milliseconds(50);
  time_per_message_ = std::chrono::microseconds(100);
  for (const base::Duration began = now_; now_ < began + seconds(30);) {
    released_ = revision_ = 2 + (now_ - began) / std::chrono::milliseconds(2);
    if (sent_ == released_) now_ += std::chrono::milliseconds(1);
    ASSERT_FALSE(archiver_->Step().has_value());
    ASSERT_LE(released_ - sent_, 100);
  }
  Archive();
  EXPECT_GE(leases_asked_, sent_ - 100);
}

TEST_F(SlowWatchTest, ALeaseIsLookedUpLongBeforeItsSegmentClosesAlsoIfTheWatchNeverPauses) {
  leased_ = true;
  released_ = revision_ = 2;
  Archive();
  EXPECT_EQ(leases_asked_, 1);

  time_per_message_ = std::chrono::milliseconds(1);
  released_ = revision_ = 1000;
  while (sent_ < 150) Archive();
  EXPECT_GE(leases_asked_, 100);
  EXPECT_TRUE(segments_.empty());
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

// The digest of the member, whose one key was last written at `revision`.
events::StateDigest StateAt(int64_t revision) {
  mvccpb::KeyValue kv;
  kv.set_key("key");
  kv.set_mod_revision(revision);
  events::LiveRows rows;
  if (revision > 1) rows.Put(kv.key(), kv.SerializeAsString());
  return rows.DigestAt(revision);
}

class RunTest : public SlowWatchTest {
 protected:
  void WriteAndArchive(int revisions) {
    for (int i = 0; i < revisions; ++i) {
      Write();
      released_ = revision_;
      Archive();
    }
  }
};

TEST_F(RunTest, SegmentsDoNotWaitForTheKeysAndAWitnessAddsTheirDigests) {
  keys_error_ = absl::UnavailableError("too many requests");
  BeginRun();
  WriteAndArchive(7);
  ASSERT_EQ(segments_.size(), 2u);
  EXPECT_EQ(segments_.back().state, 0u);
  EXPECT_EQ(archiver_->unproven(), keys_error_);

  keys_error_ = absl::OkStatus();
  WriteAndArchive(4);
  ASSERT_EQ(witnesses_.size(), 1u);
  catalog::Inventory inventory;
  inventory.witnesses[witnesses_[0].run] = witnesses_[0];
  for (int64_t revision = 1; revision <= segments_[1].last_revision; ++revision) {
    EXPECT_EQ(inventory.Witnessed(segments_[0].run, revision), StateAt(revision)) << revision;
  }
  ASSERT_EQ(segments_.size(), 3u);
  EXPECT_EQ(segments_[2].state_before, StateAt(segments_[1].last_revision));
  EXPECT_EQ(segments_[2].state, StateAt(segments_[2].last_revision));
  EXPECT_FALSE(read_at_.unproven);

  ASSERT_OK_AND_ASSIGN(const std::string sealed, files_.Contents(NewPath(segments_[2].name)));
  vault::StringSource source(sealed);
  ASSERT_OK_AND_ASSIGN(
      const auto opening,
      vault::OpeningSource::Open({.encrypted = false, .plain_bytes_max = 4096}, {}, source));
  std::string plain;
  vault::StringSink sink(&plain, 4096);
  ASSERT_OK(vault::Copy(*opening, sink).status());
  ASSERT_OK_AND_ASSIGN(const events::SegmentFacts facts,
                       events::ReadSegment(plain, [](const events::RevisionView& view) {
                         EXPECT_EQ(view.state, StateAt(view.revision)) << view.revision;
                         return absl::OkStatus();
                       }));
  EXPECT_EQ(facts.header.salt.size(), 16u);
}

TEST_F(RunTest, ACompactionDuringTheReadLeavesOnlyEarlierRevisionsUnproven) {
  keys_error_ = absl::OutOfRangeError("etcdserver: mvcc: required revision has been compacted");
  BeginRun();
  WriteAndArchive(4);
  keys_error_ = absl::OkStatus();
  WriteAndArchive(4);
  EXPECT_TRUE(read_at_.unproven);
  EXPECT_EQ(segments_.front().state_before, 0u);
  EXPECT_EQ(segments_.back().state, StateAt(segments_.back().last_revision));
}

TEST_F(RunTest, AnotherDigestEndsTheRunBeforeItsRevisionIsStored) {
  for (const int64_t differs : {1, 3}) {
    sent_ = 1;
    revision_ = released_ = 4;
    BeginRun({{2, StateAt(2)}, {differs, 77}});
    std::optional<ArchiveEnd> end;
    for (int i = 0; i < 5; ++i) end = archiver_->Step();
    ASSERT_TRUE(end.has_value());
    EXPECT_EQ(end->why, ArchiveEnd::Why::kOtherState);
    EXPECT_EQ(end->found.digest, StateAt(differs));
    EXPECT_THAT(segments_, testing::IsEmpty());
  }
}

TEST_F(RunTest, AfterLongReadsTheNextOneWaitsAndSegmentsDoNot) {
  ReadBudget budget;
  budget.Spend(seconds(30), now_);
  EXPECT_EQ(budget.next_read_at(), now_);
  budget.Spend(seconds(1), now_);
  BeginRun({}, &budget);
  WriteAndArchive(8);
  EXPECT_EQ(segments_.back().state, 0u);
  WriteAndArchive(6);
  EXPECT_EQ(witnesses_.size(), 1u);
  EXPECT_EQ(segments_.back().state, StateAt(segments_.back().last_revision));
}

TEST_F(RunTest, ItOutlastsAnElectionButNotALostQuorum) {
  quorum_error_ = absl::UnavailableError("etcdserver: leader changed");
  WriteAndArchive(2);
  quorum_error_ = absl::OkStatus();
  WriteAndArchive(4);
  EXPECT_EQ(segments_.front().run, segments_.back().run);

  quorum_error_ = absl::UnavailableError("etcdserver: no leader");
  std::optional<ArchiveEnd> end;
  for (int i = 0; i < 12; ++i, now_ += seconds(1)) end = archiver_->Step();
  EXPECT_TRUE(end.has_value());
}

}  // namespace
}  // namespace capture
