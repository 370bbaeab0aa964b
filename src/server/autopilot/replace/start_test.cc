// The requests, pauses and advice of each call in replace.h. Whole replacements are in
// replace_test.cc.
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "base/bytes.h"
#include "base/random.h"
#include "base/testing.h"
#include "mvcc/backend.h"
#include "replace/cluster_record.h"
#include "replace/replace.h"
#include "replace/world_for_test.h"

namespace replace {
namespace {

using base::StatusIs;
using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::HasSubstr;
using UrlList = std::vector<std::string>;
using UrlSet = std::set<std::string>;

// Gives some directories free space of their own.
class MountedFiles final : public base::Files {
 public:
  explicit MountedFiles(base::Files& files) : files_(files) {}

  std::map<std::string, absl::StatusOr<uint64_t>> free_bytes;

  absl::StatusOr<uint64_t> FreeBytes(const std::string& path) override {
    return free_bytes.contains(path) ? free_bytes[path] : files_.FreeBytes(path);
  }
  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override {
    return files_.Open(path, options);
  }
  absl::StatusOr<base::FileInfo> Stat(const std::string& path) override {
    return files_.Stat(path);
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return files_.List(dir);
  }
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override {
    return files_.MakeDirectory(path, mode);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    return files_.Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override { return files_.Remove(path); }
  absl::Status SyncDirectory(const std::string& dir) override { return files_.SyncDirectory(dir); }

 private:
  base::Files& files_;
};

class StartTest : public testing::Test, public World {
 protected:
  static constexpr const char* kDb = "/data/member/snap/db";

  StartTest() { options_.election_ticks = 0; }  // so that the first wait is logged

  absl::StatusOr<StartKind> Prepare(std::optional<Cause> found = std::nullopt) {
    others.deadline = others.now + limit_;
    prepared_ = options_;
    testing::internal::CaptureStderr();
    absl::StatusOr<StartKind> kind = PrepareStart(found, others, &prepared_, patience_);
    log_ = testing::internal::GetCapturedStderr();
    return kind;
  }
  testing::AssertionResult Yields(StartKind expected, std::optional<Cause> found = std::nullopt) {
    const absl::StatusOr<StartKind> kind = Prepare(found);
    return testing::AssertionResult(kind.ok() && *kind == expected) << kind.status() << log_;
  }
  testing::AssertionResult Waits(std::string_view reason) {
    const absl::Status status = Prepare().status();
    return testing::AssertionResult(absl::IsCancelled(status) && Logged(reason) > 0)
           << status << log_;
  }

  // Member 1 has each of `standings` in turn, and then stops.
  absl::Status Finish(const std::vector<Standing>& standings) {
    others.deadline = others.now + limit_;
    size_t next = 0;
    testing::internal::CaptureStderr();
    absl::Status status = FinishStart(options_, 1, others, [&]() -> absl::StatusOr<Standing> {
      if (next == standings.size()) return absl::AbortedError("stopped");
      return standings[next++];
    });
    log_ = testing::internal::GetCapturedStderr();
    return status;
  }
  static Standing StandingAs(bool is_learner, bool has_lease = false) {
    auto view = std::make_shared<cluster::Membership::View>();
    view->members = {{1, Unused(1, is_learner)}, {2, {.id = 2, .client_urls = {"a", "b", "c"}}}};
    return {view, 2, is_learner, has_lease, kCluster};
  }

  int Logged(std::string_view text) const {
    int count = 0;
    for (size_t at = 0; (at = log_.find(text, at)) != std::string::npos; ++at) ++count;
    return count;
  }
  void PutJournal(const Replacement& one) {
    ASSERT_OK(WriteJournal(files, "/data", {{"http://m2:2380"}, {one}}));
  }
  std::vector<Replacement> Recorded() { return ReadJournal(files, "/data").value().replacements; }
  void PutDb(const std::vector<cluster::Member>& members, uint64_t index = 10) {
    files.Put(kDb, "");
    base::SeededRandom random(1);
    ASSERT_OK_AND_ASSIGN(
        const auto db,
        mvcc::Backend::Open({.files = &files, .clock = &others, .random = &random, .path = kDb}));
    ASSERT_OK(db->BeginEntry());
    for (const cluster::Member& one : members)
      db->Put(mvcc::Bucket::kMembers, base::IdToHex(one.id), cluster::EncodeMember(one));
    db->EndEntry(index, 2);
    ASSERT_OK(db->ForceCommit());
  }
  void RestoreTheOthers() {
    files.Put(SegmentPath(), "segment");
    PutDb(others.members);
    others.own()->client_urls.clear();
  }

  const absl::Status busy_ = absl::UnavailableError("busy");
  const absl::Status disk_error_ = absl::InternalError("disk error");
  const Standing learner_ = StandingAs(true);
  const Standing voter_ = StandingAs(false);
  member::MemberOptions options_ = Options();
  member::MemberOptions prepared_;
  base::Duration limit_ = seconds(5);
  std::optional<base::Duration> patience_;
  std::string log_;
};

TEST_F(StartTest, AFounderListensForOneAndAHalfElectionTimeouts) {
  options_ = Options();
  others.up = {};
  EXPECT_TRUE(Yields(StartKind::kFirstStart));
  EXPECT_EQ(others.pauses_ms, std::vector<int64_t>(30, 50));
  EXPECT_EQ(log_, "");
  EXPECT_FALSE(prepared_.join_existing);
}

TEST_F(StartTest, WithoutARecordAFounderListensForHalfASecond) {
  options_ = Options();
  options_.cluster_record.clear();
  others.up = {};
  EXPECT_TRUE(Yields(StartKind::kFirstStart));
  EXPECT_EQ(others.pauses_ms, std::vector<int64_t>(10, 50));
}

TEST_F(StartTest, ACallerThatDoesNotRespondKeepsAFounderWaitingWithBackOff) {
  others.up = {};
  others.other_calls = {{2, 1, kCluster, {"http://m2:2380"}}};
  limit_ = seconds(3);
  EXPECT_TRUE(Waits("no other member responds"));
  EXPECT_EQ(others.pauses_ms, (std::vector<int64_t>{100, 200, 400, 800, 1000, 1000}));
}

TEST_F(StartTest, RepeatsAReasonEveryThirtySeconds) {
  others.up = {2};
  others.on_pause = [this] { others.now += seconds(10) - milliseconds(others.pauses_ms.back()); };
  for (const int limit_s : {30, 31}) {
    limit_ = seconds(limit_s);
    EXPECT_TRUE(Waits("no quorum"));
    EXPECT_EQ(Logged("no quorum"), limit_s == 30 ? 1 : 2);
  }
}

TEST_F(StartTest, RetriesEachStepWithANewBackOff) {
  others.corrupt = {1};
  for (const char* kind : {"remove", "add", "disarm"}) others.failures[kind] = {busy_, busy_};
  others.on_pause = [this] { EXPECT_TRUE(others.leases.empty()) << "under an alarm"; };
  EXPECT_TRUE(Yields(StartKind::kJoin));
  EXPECT_EQ(others.pauses_ms, (std::vector<int64_t>{100, 200, 100, 200, 100, 200, 50}));
  EXPECT_EQ(Logged("removing its old id failed: busy"), 1);
  EXPECT_EQ(Logged("adding it failed: busy"), 1);
  EXPECT_EQ(Logged("alarm of its old id failed: busy"), 1);
  EXPECT_EQ(others.leases, std::set{PromotionLeaseOf(101)});
}

TEST_F(StartTest, RecordsItsNewIdAndGetsOneLeaseBeforeItLooksAgain) {
  others.on_quorum = [this](Quorum& quorum) {
    if (others.changes < 2) return;
    EXPECT_EQ(Recorded().at(0).new_id, 101U);
    EXPECT_TRUE(quorum.future_voters.contains(101));
  };
  EXPECT_TRUE(Yields(StartKind::kJoin));
  EXPECT_EQ(others.requests["grant"].size(), 1U);
  EXPECT_EQ(Logged("no promotion lease"), 0);
  EXPECT_TRUE(others.pauses_ms.empty());
  EXPECT_EQ(prepared_.initial_cluster,
            (std::map<std::string, UrlList>{{"m1", {kOwnUrl}},
                                            {"m1-peer-0", {"http://m2:2380"}},
                                            {"m1-peer-1", {"http://m3:2380"}}}));
}

TEST_F(StartTest, JoinsEvenWithoutALease) {
  others.failures["grant"] = {busy_, busy_};
  EXPECT_TRUE(Yields(StartKind::kJoin));
  EXPECT_EQ(Logged("no promotion lease"), 2);
}

TEST_F(StartTest, ALearnerByChoiceGetsNoLease) {
  options_.join_existing = true;
  others.own()->is_learner = true;
  EXPECT_TRUE(Yields(StartKind::kJoin));
  EXPECT_TRUE(others.leases.empty());
}

TEST_F(StartTest, TakesBackItsIntentOnlyIfTheRemovalCertainlyFailed) {
  for (const absl::Status& refusal :
       {absl::FailedPreconditionError("no"), absl::PermissionDeniedError("no"), busy_}) {
    others.refusal = refusal;
    EXPECT_TRUE(Waits("removing its old id failed"));
    EXPECT_EQ(Recorded().empty(), refusal != busy_);
  }
}

TEST_F(StartTest, StopsIfItCannotTakeBackItsIntent) {
  others.refusal = absl::PermissionDeniedError("no");
  others.on_remove = [this] { files.FailAt(1, disk_error_); };
  EXPECT_THAT(Prepare(), StatusIs(absl::StatusCode::kInternal));
  EXPECT_TRUE(others.pauses_ms.empty());
}

TEST_F(StartTest, PatienceEndsOnlyAWaitBeforeTheFirstStep) {
  Damage();
  patience_ = milliseconds(300);
  others.up = {2};
  EXPECT_TRUE(Yields(StartKind::kRestart));
  EXPECT_EQ(others.pauses_ms, (std::vector<int64_t>{100, 200, 400}));
  EXPECT_FALSE(prepared_.join_existing);

  patience_ = milliseconds(1);
  others.on_pause = [this] {
    if (others.changes == 0) others.up = {2, 3};
  };
  others.on_remove = [this] { others.up = {2}; };
  EXPECT_TRUE(Waits("no quorum"));
  EXPECT_EQ(others.changes, 1);
}

TEST_F(StartTest, RestartsOnALogThatIsMountedWhileItWaits) {
  others.up = {2};
  others.on_pause = [this] { files.Put(SegmentPath(), "mounted"); };
  EXPECT_TRUE(Yields(StartKind::kRestart));

  // Also after it has moved damaged files aside.
  others.up = {2, 3};
  others.failures["add"] = {busy_};
  EXPECT_TRUE(Yields(StartKind::kRestart, Cause::kDamaged));
  EXPECT_EQ(Copies("mounted"), 2U);
}

TEST_F(StartTest, JudgesADbThatIsMountedWhileItWaits) {
  options_ = Options();
  others.callers = {};
  others.on_pause = [this] { PutDb(others.members, 1001); };
  EXPECT_THAT(Prepare(), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("is ahead")));
}

TEST_F(StartTest, ReplacesADamagedLogThatCannotBeListed) {
  files.Put("/data/member/wal", "no directory");
  EXPECT_TRUE(Yields(StartKind::kJoin, Cause::kDamaged));
  EXPECT_EQ(Copies("no directory"), 1U);
}

TEST_F(StartTest, LooksForPeersInItsFlagsJournalDbAndRecord) {
  others.up = {};
  Damage();
  EXPECT_THAT(Prepare(),
              StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("knows of no other")));
  options_.initial_cluster = {{"m1", {"http://alias:2380"}}, {"m5", {"no URL", "http://m5:2380"}}};
  PutJournal({.done = true});
  PutDb({Started(1), Started(3)});
  files.Put(options_.cluster_record, EncodeClusterRecord({"\"m1\"", kCluster, {"http://m4:2380"}}));
  EXPECT_TRUE(Waits("no other member responds"));
  EXPECT_EQ(others.viewed.at(0),
            (UrlSet{"http://m2:2380", "http://m3:2380", "http://m4:2380", "http://m5:2380"}));

  for (size_t i = 0; i <= kPeerUrlsMax; ++i)
    options_.initial_cluster["m5"].push_back(fmt::format("http://h{}:2380", i));
  EXPECT_TRUE(Waits("no other member responds"));
  EXPECT_EQ(others.viewed.back().size(), kPeerUrlsMax);
}

TEST_F(StartTest, FollowsTheUrlsInResponsesOnce) {
  others.callers = {2};
  limit_ = {};
  EXPECT_TRUE(Waits("member 3 does not call"));
  EXPECT_EQ(others.viewed, (std::vector<UrlSet>{{"http://m2:2380"}, {kOwnUrl, "http://m3:2380"}}));
}

TEST_F(StartTest, CountsOnlyCallsThatOutlastItsRequests) {
  others.on_quorum = [this](Quorum&) { others.callers = {2}; };
  EXPECT_TRUE(Waits("member 3 does not call"));
  EXPECT_EQ(others.changes, 0);
}

TEST_F(StartTest, FindsItselfUnderAnEquivalentUrl) {
  options_.peer_urls = {"http://alias:2380"};
  others.serving.insert(1);
  options_.same_urls = [](const UrlList&, const UrlList&) { return false; };
  EXPECT_THAT(Prepare(), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("stays out")));
  options_.same_urls = [](const UrlList&, const UrlList& listed) { return listed[0] == kOwnUrl; };
  EXPECT_TRUE(Waits("member 1 is running elsewhere"));
}

TEST_F(StartTest, ResolvesNoNameOfAnotherMember) {
  options_.same_urls = [](const UrlList&, const UrlList& listed) {
    ADD_FAILURE() << "it resolves " << listed[0];
    return false;
  };
  EXPECT_TRUE(Yields(StartKind::kJoin));
}

TEST_F(StartTest, SendsNothingToTheClientPortOfAnotherCluster) {
  options_.initial_cluster["m9"] = Started(9).peer_urls;
  others.other_views = {{"http://m9:2380", {kCluster + 1, {Started(9)}}}};
  EXPECT_TRUE(Yields(StartKind::kJoin));
  EXPECT_EQ(others.requests["quorum"], UrlList(3, "http://m2:2379"));
}

TEST_F(StartTest, RequestsNoQuorumFromALearnerAndNothingFromAHostThatIsDown) {
  others.members[1].is_learner = true;
  others.members.push_back(Started(4));
  limit_ = {};
  EXPECT_TRUE(Waits("no majority"));
  EXPECT_EQ(others.requests["quorum"], UrlList{"http://m3:2379"});
  EXPECT_EQ(others.requests["id"], (UrlList{"http://m1:2379", "http://m2:2379", "http://m3:2379"}));
}

TEST_F(StartTest, ReportsMissingCredentialsBeforeOtherErrors) {
  limit_ = {};
  const absl::Status denied = absl::PermissionDeniedError("denied");
  others.failures["quorum"] = {denied, busy_, busy_, denied};
  EXPECT_TRUE(Waits("m2:2379: denied"));
  EXPECT_TRUE(Waits("m3:2379: denied"));
  others.on_quorum = [](Quorum& quorum) { ++quorum.cluster.cluster_id; };
  EXPECT_TRUE(Waits("m3:2379: it belongs to another cluster"));
}

TEST_F(StartTest, NeedsRoomForTheKeptSegmentsAndTwoMoreOnTheDiskOfTheWal) {
  MountedFiles mounted(files);
  files.Put("/mnt/other", "");
  options_.files = &mounted;
  options_.wal_dir = "/mnt/not/yet";
  others.refusal = absl::PermissionDeniedError("no");
  limit_ = {};
  mounted.free_bytes["/mnt"] = 1999;
  options_.wal_segment_bytes = 1000;
  EXPECT_TRUE(Waits("--wal-dir lacks"));
  mounted.free_bytes["/mnt"] = 2000;
  EXPECT_TRUE(Waits("removing its old id")) << "an empty member needs only the two";

  Damage();
  const std::tuple<uint64_t, uint64_t, uint64_t> cases[] = {
      {3, 1000, 5000}, {0, 0, 448'000'000}, {UINT64_MAX, 1, (1 << 20) + 2}};
  for (const auto& [max_wals, segment_bytes, needed_bytes] : cases) {
    options_.max_wals = max_wals;
    options_.wal_segment_bytes = segment_bytes;
    mounted.free_bytes["/mnt"] = needed_bytes - 1;
    EXPECT_TRUE(Waits("--wal-dir lacks"));
    mounted.free_bytes["/mnt"] = needed_bytes;
    EXPECT_TRUE(Waits("removing its old id"));
  }
  for (const char* path : {"/mnt", "/data"}) {
    mounted.free_bytes = {{path, disk_error_}};
    EXPECT_EQ(Prepare().status(), disk_error_);
  }
}

TEST_F(StartTest, ARestartIgnoresItsFlagsOnlyInTheMiddleOfAJoin) {
  files.Put(SegmentPath(), "segment");
  options_.initial_cluster["old"] = {"http://old:2380"};
  const auto keeps_flags = [this] {
    EXPECT_TRUE(Yields(StartKind::kRestart));
    return !prepared_.join_existing;
  };
  EXPECT_TRUE(keeps_flags());
  files.Put(JournalPath("/data"), "damaged");
  EXPECT_TRUE(keeps_flags());
  PutJournal({.old_id = 1});
  EXPECT_TRUE(keeps_flags());
  PutJournal({.old_id = 1, .new_id = 101});
  EXPECT_FALSE(keeps_flags());
  EXPECT_EQ(prepared_.initial_cluster,
            (std::map<std::string, UrlList>{{"m1", {kOwnUrl}}, {"m1-peer-0", {"http://m2:2380"}}}));
}

TEST_F(StartTest, StaysStoppedOnceAQuorumHasForgottenThatItRan) {
  RestoreTheOthers();
  files.FailAt(1, disk_error_, /*only_once=*/true);
  EXPECT_THAT(Prepare(), StatusIs(absl::StatusCode::kInternal, HasSubstr("keep it stopped")));
  EXPECT_EQ(others.viewed.at(0), (UrlSet{"http://m2:2380", "http://m3:2380"}));
  others.failures["quorum"] = {busy_};
  const auto refused = StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("founded anew"));
  EXPECT_THAT(Prepare(), refused);
  others.up = {};
  EXPECT_THAT(Prepare(), refused);
}

TEST_F(StartTest, RestartsIfThePeersMayOnlyBeBehind) {
  RestoreTheOthers();
  others.failures["quorum"] = {busy_, busy_};
  EXPECT_TRUE(Yields(StartKind::kRestart));
  others.other_views = {{"http://m3:2380", {kCluster, {Started(1)}}}};
  EXPECT_TRUE(Yields(StartKind::kRestart));
  others.other_views = {};
  others.on_quorum = [](Quorum& quorum) { quorum.cluster.members = {Started(1), {.id = 4}}; };
  EXPECT_TRUE(Yields(StartKind::kRestart));
}

TEST_F(StartTest, RestartsWithoutARequestUnlessItsDbShowsThatItRan) {
  RestoreTheOthers();
  PutDb(others.members);
  EXPECT_TRUE(Yields(StartKind::kRestart));
  files.Put(kDb, std::string(32 << 10, 'x'));
  EXPECT_TRUE(Yields(StartKind::kRestart));
  EXPECT_TRUE(others.viewed.empty());
}

TEST_F(StartTest, FinishesNothingWithoutAPendingReplacement) {
  for (const Standing& standing : {voter_, learner_, StandingAs(false, /*has_lease=*/true)}) {
    EXPECT_OK(Finish({standing}));
    EXPECT_EQ(Logged("leaves this member a learner"), standing.is_learner ? 1 : 0);
    EXPECT_TRUE(Recorded().empty());
  }
  EXPECT_THAT(Finish({}), StatusIs(absl::StatusCode::kAborted));
  files.Put(JournalPath("/data"), "damaged");
  EXPECT_OK(Finish({learner_}));
  EXPECT_EQ(Logged("will not replace"), 1);
  EXPECT_TRUE(others.requests.empty());
}

TEST_F(StartTest, ALeaseStandsInForALostJournal) {
  const Standing leased = StandingAs(true, /*has_lease=*/true);
  Replacement expected{.time = others.now, .cluster_id = kCluster, .new_id = 1, .promote = true};
  files.FailAt(1, disk_error_, /*only_once=*/true);
  EXPECT_THAT(Finish({leased}), StatusIs(absl::StatusCode::kInternal));
  EXPECT_THAT(Finish({leased}), StatusIs(absl::StatusCode::kAborted));
  EXPECT_EQ(Recorded(), std::vector{expected});
  EXPECT_OK(Finish({leased, voter_}));
  expected.done = true;
  EXPECT_EQ(Recorded(), std::vector{expected});
}

TEST_F(StartTest, DropsAReplacementIfItRunsUnderItsOldIdAgain) {
  PutJournal({.old_id = 1, .promote = true});
  EXPECT_OK(Finish({voter_}));
  EXPECT_TRUE(Recorded().empty());
}

TEST_F(StartTest, IsPromotedOnceAndWaitsUntilRaftAndTheMembershipAgree) {
  PutJournal({.new_id = 1, .promote = true});
  const Standing unlisted{.membership = std::make_shared<cluster::Membership::View>()};
  const Standing only_in_raft{.membership = learner_.membership, .leader = 2};
  const Standing only_listed{.membership = voter_.membership, .leader = 2, .is_learner = true};
  others.failures["promote"] = {busy_, busy_, busy_, busy_};
  EXPECT_OK(Finish({learner_, unlisted, learner_, learner_, only_in_raft, only_listed, voter_}));
  EXPECT_EQ(others.requests["promote"], (UrlList{"a", "b", "c", "a", "b"}));
  EXPECT_EQ(others.pauses_ms, (std::vector<int64_t>{100, 200, 50, 50, 50}));
  EXPECT_EQ(Logged("there is no leader"), 1);
  EXPECT_EQ(Logged("c: busy. 'engramctl member promote 1'"), 1);
  EXPECT_TRUE(others.requests["revoke"].empty());
}

TEST_F(StartTest, LeavesALeaseThatItCannotRevokeToExpire) {
  others.leases = {PromotionLeaseOf(1)};
  others.failures["revoke"] = {busy_, busy_, busy_};
  for (const bool revoked : {false, true}) {
    PutJournal({.new_id = 1, .promote = true});
    EXPECT_OK(Finish({voter_, StandingAs(false, /*has_lease=*/true)}));
    EXPECT_EQ(others.leases.empty(), revoked);
    EXPECT_EQ(Logged("to expire"), revoked ? 0 : 1);
    EXPECT_TRUE(Recorded().at(0).done);
  }
}

TEST_F(StartTest, ALoneVoterInvestigatesOnlyStrangers) {
  const auto is_called = [this](const cluster::Membership::View& view) {
    const auto membership = [&] { return std::make_shared<const cluster::Membership::View>(view); };
    return IsCalledByItsCluster(options_, {.cluster_id = kCluster}, membership, others);
  };
  EXPECT_FALSE(is_called({.members = {{2, Started(2)}}, .removed = {3}}));
  EXPECT_TRUE(others.viewed.empty());
  EXPECT_FALSE(is_called({.removed = {3}}));
  EXPECT_TRUE(is_called({}));
}

}  // namespace
}  // namespace replace
