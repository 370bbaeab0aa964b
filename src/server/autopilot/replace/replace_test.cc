#include "replace/replace.h"

#include <algorithm>
#include <functional>
#include <map>

#include "base/status.h"
#include "base/testing.h"
#include "replace/cluster_record.h"
#include "replace/log_position.h"
#include "replace/own_data.h"
#include "replace/world_for_test.h"
#include "support/memory_files.h"

namespace replace {
namespace {

using base::StatusIs;
using testing::HasSubstr;

TEST(Replace, ResumesAfterAPowerCutAtEachStep) {
  for (int variant = 0; variant < 16; ++variant) {
    for (uint64_t step = 1;; ++step) {
      SCOPED_TRACE(fmt::format("variant {}, step {}", variant, step));
      World world;
      const bool damaged = (variant & 1) != 0;
      if ((variant & 2) != 0) world.wal_dir = "/wal";
      world.others.loses_responses = (variant & 4) != 0;
      if (damaged) world.Damage();
      if (damaged) world.others.corrupt = {1};
      world.files.FailAt(step, absl::InternalError("power cut"));
      const absl::Status first = world.Start().status();
      const bool cut = world.files.failure_reached();
      ASSERT_EQ(first.ok(), !cut) << first;
      world.files.CrashAll(/*keep=*/(variant & 8) != 0);

      ASSERT_OK(world.Start());
      EXPECT_EQ(world.others.changes, 3);
      EXPECT_TRUE(world.others.corrupt.empty() && world.others.leases.empty());
      EXPECT_EQ(world.others.own()->id, 101u);
      EXPECT_FALSE(world.others.own()->is_learner);
      EXPECT_EQ(world.Copies("old segment") + world.Copies("old marker"), damaged ? 2u : 0u);
      ASSERT_OK_AND_ASSIGN(const Journal journal, ReadJournal(world.files, "/data"));
      EXPECT_TRUE(journal.replacements.size() == 1 && journal.pending() == nullptr);
      if (!cut) break;
    }
  }
}

constexpr std::string_view kGoldenRecord =
    "engram-cluster-record 1\nmember \"m1\"\ncluster 4d\npeer http://m2:2380\ncrc32c 3b2db0e7\n";

ClusterRecord RecordWith(std::string_view name, uint64_t cluster_id, uint64_t members) {
  cluster::Membership::View view;
  for (uint64_t id = 1; id <= members; ++id) view.members[id] = Started(id);
  return ClusterRecordOf(name, cluster_id, 1, view);
}

TEST(ClusterRecordTest, DecidesWhetherAnIsolatedEmptyMemberFounds) {
  EXPECT_EQ(DecodeClusterRecord(kGoldenRecord), RecordWith("m1", kCluster, 2));
  ASSERT_OK_AND_ASSIGN(
      const std::string released,
      base::ReadFile(base::PosixFiles(), ENGRAM_SOURCE_DIR "/tests/data/engram/7bbe8a13.record"));
  EXPECT_EQ(
      DecodeClusterRecord(released),
      (ClusterRecord{
          "\"m1\"", 0xb3c85113057a5cf7, {"http://127.0.0.1:24637", "http://127.0.0.1:26566"}}));
  const std::map<std::string, bool> founds = {
      {std::string(kGoldenRecord), false},
      {std::string(kGoldenRecord.substr(0, 40)), false},
      {"", true},
      {EncodeClusterRecord(RecordWith("m1", kCluster + 1, 3)), false},
      {EncodeClusterRecord(RecordWith("m1", kCluster, 1)), false},
      {EncodeClusterRecord(RecordWith("another", kCluster, 3)), true}};
  for (const auto& [text, expected] : founds) {
    SCOPED_TRACE(text);
    World world;
    world.files.Put("/etc/record", text);
    const std::vector<std::string> paths = world.files.AllPaths();
    world.others.up = {};
    EXPECT_EQ(world.Start().ok(), expected);
    EXPECT_EQ(world.files.AllPaths(), paths);

    member::MemberOptions options{
        .name = "m1", .data_dir = "/data", .cluster_record = "/etc/record", .files = &world.files};
    EXPECT_EQ(CheckMayFound(options).ok(), expected);
    options.join_existing = true;
    EXPECT_OK(CheckMayFound(options));
    world.others.up = {2, 3};
    EXPECT_EQ(world.Start().value(), StartKind::kJoin);
  }
}

TEST(LogPositionTest, ReadsWhatWasStored) {
  ASSERT_OK_AND_ASSIGN(const std::string stored,
                       base::ReadFile(base::PosixFiles(), ENGRAM_SOURCE_DIR
                                      "/tests/data/engram/0.4.0.record.position"));
  EXPECT_EQ(DecodeLogPosition(stored), (LogPosition{.log_id = 0xab, .index = 0x123}));
}

TEST(ClusterRecordTest, APowerCutLeavesTheOldOneOrTheNew) {
  const ClusterRecord next = RecordWith("m1", kCluster, 3);
  for (const bool keep : {false, true}) {
    bool written = false;
    for (uint64_t step = 1; !written; ++step) {
      test_support::MemoryFiles files;
      files.Put("/etc/record", std::string(kGoldenRecord));
      files.FailAt(step, absl::InternalError("power cut"));
      written = WriteClusterRecord({.cluster_record = "/etc/record", .files = &files}, next).ok();
      files.CrashAll(keep);
      const std::string left = files.Contents("/etc/record").value();
      EXPECT_TRUE(left == EncodeClusterRecord(next) || (!written && left == kGoldenRecord));
    }
  }
}

TEST(LogPositionTest, APowerCutLeavesNoneThatIsAheadOfTheLog) {
  for (const bool keep : {false, true}) {
    bool written = false;
    for (uint64_t step = 1; !written; ++step) {
      test_support::MemoryFiles files;
      files.Put("/etc/record", std::string(kGoldenRecord));
      files.Put("/data/member/other", "");
      const member::MemberOptions options{
          .data_dir = "/data", .cluster_record = "/etc/record", .files = &files};
      const auto recorded = [&files] {
        return DecodeLogPosition(files.Contents("/etc/record.position").value_or(""));
      };
      files.FailAt(step, absl::InternalError("power cut"));
      {
        LogPositionFile position(options);
        written = position.Update(5, 7).ok() && position.Update(9, 8).ok();
      }
      files.CrashAll(keep);
      if (const auto left = recorded()) {
        EXPECT_THAT(left->index, testing::AnyOf(5U, 8U));
        EXPECT_EQ(files.Contents("/data/member/log-id").value_or(""),
                  fmt::format("{:016x}", left->log_id));
      }
      EXPECT_TRUE(!written || !keep || recorded().value_or(LogPosition()).index == 8);
    }
  }
}

TEST(Replace, ChangesNothingWhileAConditionIsUnmet) {
  const std::map<std::string, std::function<void(World&)>> obstacles = {
      {"no quorum", [](World& w) { w.others.up = {2}; }},
      {"a peer still hears from it", [](World& w) { w.others.callers = {2}; }},
      {"it runs elsewhere", [](World& w) { w.others.up.insert(1); }},
      {"it serves elsewhere", [](World& w) { w.others.serving.insert(1); }},
      {"a voter of the quorum serves no clients", [](World& w) { w.others.serving = {2}; }},
      {"CORRUPT alarm",
       [](World& w) {
         w.others.corrupt = {1, 2};
       }},
      {"CORRUPT alarm without a member", [](World& w) { w.others.corrupt = {0}; }},
      {"another learner",
       [](World& w) { w.others.members.emplace_back(Started(4)).is_learner = true; }},
      {"full disk", [](World& w) { w.files.SetCapacity(1 << 20); }},
      {"no room for a full WAL", [](World& w) { w.files.SetCapacity(400 << 20); }},
      {"another name", [](World& w) { w.others.own()->name = "other"; }},
      {"damaged journal", [](World& w) { w.files.Put("/data/replaced/journal", "x"); }},
  };
  for (const auto& [name, set_up] : obstacles) {
    SCOPED_TRACE(name);
    World world;
    world.Damage();
    set_up(world);
    const std::vector<std::string> paths = world.files.AllPaths();
    EXPECT_FALSE(world.Start().ok());
    EXPECT_EQ(world.others.changes, 0);
    EXPECT_EQ(world.files.AllPaths(), paths);
  }
}

TEST(Replace, FoundsAClusterOnlyIfNobodyHasCalled) {
  World world;
  world.others.up = {2};
  EXPECT_THAT(world.Start(), StatusIs(absl::StatusCode::kCancelled));
  world.others.up = {};
  world.files.CrashAll(/*keep=*/false);
  EXPECT_THAT(world.Start(), StatusIs(absl::StatusCode::kCancelled));
  ASSERT_OK(world.files.Remove(JournalPath("/data")));
  EXPECT_EQ(world.Start().value_or(StartKind::kJoin), StartKind::kFirstStart);
}

TEST(Replace, OnlyALearnerWaitsForAMajorityAtItsFirstStart) {
  const Self self{.has_own_urls = [](const cluster::Member& member) { return member.id == 1; },
                  .joins = true,
                  .initial_members = 4};
  for (const bool is_learner : {false, true}) {
    const member::RemoteCluster behind{
        kCluster, {{.id = 1, .is_learner = is_learner}, Started(2), Started(3), Started(4)}};
    Observation seen{.listened = true, .views = {{"http://m2:2380", behind}}};
    EXPECT_EQ(IsFirstStart(self, seen), !is_learner);
    seen.views.push_back({"http://m3:2380", {kCluster + 1, {Started(3)}}});
    EXPECT_EQ(IsFirstStart(self, seen), !is_learner);
    seen.views.back().cluster = {kCluster, {{.id = 3, .name = "a wiped founder"}}};
    EXPECT_EQ(IsFirstStart(self, seen), !is_learner);
    seen.views.back().cluster = behind;
    EXPECT_TRUE(IsFirstStart(self, seen));
    seen.views.back().cluster.members.front() = Started(1);
    EXPECT_FALSE(IsFirstStart(self, seen));
  }
}

TEST(Replace, AsksForCredentialsOnlyOnceAMajorityResponds) {
  const Self self{.has_own_urls = [](const cluster::Member& member) { return member.id == 1; },
                  .joins = true};
  const member::RemoteCluster cluster{kCluster, {Started(1), Started(2), Started(3)}};
  Observation seen{.views = {{"http://m2:2380", cluster}},
                   .quorum = absl::PermissionDeniedError("give credentials")};
  EXPECT_THAT(Decide(self, seen).reason,
              testing::AllOf(HasSubstr("peer URL"), testing::Not(HasSubstr("credentials"))));
  seen.views.push_back({"http://m3:2380", cluster});
  EXPECT_EQ(Decide(self, seen).reason, "give credentials");
}

TEST(Replace, StaysOutIfAPersonRemovesItAfterARefusal) {
  World world;
  world.others.refusal = absl::PermissionDeniedError("no");
  EXPECT_FALSE(world.Start().ok());
  world.others.members.erase(world.others.members.begin());
  world.Damage();
  EXPECT_FALSE(world.Start().ok());
  EXPECT_EQ(world.others.own(), nullptr);
}

TEST(Replace, AnIntentExpires) {
  World world;
  ASSERT_OK(WriteJournal(
      world.files, "/data",
      {.peer_urls = {"http://m2:2380"},
       .replacements = {{.time = world.others.now - kDay, .cluster_id = kCluster, .old_id = 1}}}));
  world.others.members.erase(world.others.members.begin());
  EXPECT_THAT(world.Start(),
              StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("stays out")));
}

TEST(Replace, ALearnerStaysOne) {
  World world;
  world.joins = true;
  world.others.own()->is_learner = true;
  ASSERT_OK(world.Start());
  EXPECT_TRUE(world.others.own()->id == 101 && world.others.own()->is_learner);
}

TEST(Replace, AVoterThatIsWipedAgainAsALearnerGetsItsVote) {
  World world;
  world.joins = true;
  world.others.promotes = false;
  EXPECT_THAT(world.Start(), StatusIs(absl::StatusCode::kCancelled));
  ASSERT_OK(base::RemoveTree(world.files, "/data"));
  world.others.promotes = true;
  ASSERT_OK(world.Start());
  EXPECT_TRUE(world.others.own()->id == 102 && !world.others.own()->is_learner);
}

TEST(Replace, AtMostThreeTimesADay) {
  World world;
  for (size_t i = 0; i < kReplacementsPerDayMax; ++i) {
    world.Damage();
    ASSERT_OK(world.Start());
  }
  world.Damage();
  EXPECT_THAT(world.Start(), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("3 times")));
  world.others.now += kDay;
  EXPECT_OK(world.Start());
  EXPECT_EQ(world.Copies("old segment"), 4u);
}

TEST(Decide, LeavesFilesAloneThatTheOthersMayLack) {
  FakeOthers others;
  Self self{.name = "m1",
            .has_own_urls = [](const cluster::Member& member) { return member.id == 1; },
            .data = {.cause = Cause::kDamaged, .has_files = true, .cluster_id = kCluster},
            .free_bytes = 1 << 30};
  const Observation seen{.views = others.Views({"http://m2:2380"}),
                         .calls = others.RecentCalls(),
                         .quorum = others.AskQuorum(""),
                         .serving = others.serving};
  EXPECT_EQ(Decide(self, seen).step, Step::kRemove);
  self.data.cluster_id = 5;
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("its files are of cluster 5"));
  self.data = {.cause = Cause::kDamaged, .index = 1000, .term = 5};
  EXPECT_EQ(Decide(self, seen).step, Step::kRemove);
  self.data.index = 1001;
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("is ahead"));
  self.data = {.cause = Cause::kDamaged, .index = 10, .term = 6};
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("is ahead"));
  self.data = {.cause = Cause::kLostLog, .ran_alone = true};
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("the only copy"));
  self.data = {.cause = Cause::kLostLog, .restored = true};
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("restored"));
}

TEST(Decide, NeedsRoomForAFullWalAndAReserve) {
  FakeOthers others;
  Self self{.name = "m1",
            .has_own_urls = [](const cluster::Member& member) { return member.id == 1; },
            .data = {.cause = Cause::kDamaged, .has_files = true},
            .free_bytes = 600 << 20,
            .wal_bytes = 430 << 20};
  const Observation seen{.views = others.Views({"http://m2:2380"}),
                         .calls = others.RecentCalls(),
                         .quorum = others.AskQuorum(""),
                         .serving = others.serving};
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("under replaced/"));
  EXPECT_THAT(Decide(self, seen).reason, HasSubstr("to another disk"));
  self.data = {};
  EXPECT_EQ(Decide(self, seen).step, Step::kRemove);
}

TEST(Decide, OneForgottenMemberEndsOnlyANewCluster) {
  FakeOthers others;
  const Self self{.name = "m1",
                  .has_own_urls = [](const cluster::Member& member) { return member.id == 1; }};
  Observation seen{.views = others.Views({"http://m2:2380"}), .calls = others.RecentCalls()};
  EXPECT_TRUE(HasLostItsCluster(self, {.cluster_id = kCluster}, seen));
  EXPECT_FALSE(HasLostItsCluster(self, {.cluster_id = 5}, seen));
  EXPECT_TRUE(HasLostItsCluster(self, {.cluster_id = 5, .founded_here = true}, seen));
  seen.calls.pop_back();
  EXPECT_FALSE(HasLostItsCluster(self, {.cluster_id = kCluster}, seen));
  EXPECT_TRUE(HasLostItsCluster(self, {.founded_here = true, .is_new = true}, seen));
}

TEST(JournalText, ReadsTheGoldenFile) {
  ASSERT_OK_AND_ASSIGN(const Journal journal, ReadJournal(base::PosixFiles(), ENGRAM_SOURCE_DIR
                                                          "/tests/data/replace/format-1"));
  const base::Duration time = std::chrono::seconds(1798451288);
  constexpr uint64_t kOf = 0xecd6a9051e8b5c0f;
  constexpr uint64_t kIds[] = {0xe8a5a7637ef43e95, 0x546456321296d334, 0xe1d8abacb7a368d8};
  const Journal expected{.peer_urls = {"http://127.0.0.1:23446", "http://127.0.0.1:27557"},
                         .replacements = {{time, Cause::kEmpty, kOf, kIds[0], kIds[1], true, true},
                                          {time + std::chrono::seconds(1), Cause::kDamaged, kOf,
                                           kIds[1], kIds[2], true, false}}};
  EXPECT_TRUE(journal == expected);
}

TEST(JournalText, IsStableAndShowsEveryFlippedBit) {
  const Journal journal{.peer_urls = {"http://m2:2380"},
                        .replacements = {{kDay, Cause::kLostLog, kCluster, 1, 255, true, false}}};
  const std::string text = EncodeJournal(journal);
  EXPECT_THAT(text,
              testing::StartsWith(
                  "engram-replacements 1\npeer http://m2:2380\n"
                  "replacement 1970-01-02T00:00:00Z lost-log 4d 1 ff voter pending\ncrc32c "));
  EXPECT_TRUE(DecodeJournal(text).value_or(Journal()) == journal);
  for (size_t bit = 0; bit < text.size() * 8; ++bit) {
    std::string flipped = text;
    flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ 1 << bit % 8);
    EXPECT_FALSE(DecodeJournal(flipped).ok()) << bit;
  }
}

}  // namespace
}  // namespace replace
