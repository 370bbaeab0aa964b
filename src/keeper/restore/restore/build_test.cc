#include "restore/build.h"

#include <fmt/format.h>

#include <atomic>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/testing.h"
#include "catalog/suspicion_cause.h"
#include "restore/backup_for_test.h"
#include "snapshot/trailer.h"

namespace restore {
namespace {

using absl::StatusCode;
using base::StatusIs;
using testing::ElementsAre;
using testing::EndsWith;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

// A distant store, which calls `before_get` with the name of each object that is read.
class DistantStore final : public stores::Decorator {
 public:
  using Hook = std::function<absl::Status(std::string_view)>;
  DistantStore(std::shared_ptr<stores::Store> store, Hook before_get)
      : Decorator(std::move(store)), before_get_(std::move(before_get)) {}
  stores::Traits traits() override { return {.remote = true, .parallel_calls = 2}; }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(before_get_(name));
    return inner().Get(name, offset, length, sink, deadline);
  }

 private:
  const Hook before_get_;
};

class TickingClock final : public base::Clock {
 public:
  base::Duration Monotonic() const override { return base::Duration(++ticks_); }
  base::Duration Wall() const override { return Monotonic(); }

 private:
  mutable std::atomic<int64_t> ticks_ = 0;
};

class BuildDbTest : public StoredBackupTest {
 protected:
  absl::StatusOr<BuiltDb> Build(const BuildObserver& observer = {}) {
    warnings_.clear();
    repository::Fetcher fetcher(
        base::SystemClock(), {{"a", store_}}, {identity_},
        [&]() -> absl::StatusOr<ledger::Catalog> {
          RETURN_IF_ERROR(catalog_status_);
          return ledger::Catalog{.inventory = inventory_};
        },
        [&](const std::string& line) { warnings_.push_back(line); });
    TickingClock clock;
    return BuildDb(files_, clock, fetcher, wanted_, "/db", observer);
  }
  absl::Status Failure() {
    absl::Status status = Build().status();
    EXPECT_FALSE(base::Exists(files_, "/db"));
    return status;
  }

  // The snapshot and its first segments, up to their end.
  Materials WithSegments(int count) const {
    const auto first = inventory_.objects.begin() + 1;
    return {.base = inventory_.objects[0],
            .segments = {first, first + count},
            .revision = bounds_.revision + 10 * count,
            .lease_ttl_default_seconds = 33};
  }
  // Adds a segment with the next revision to the materials.
  void AddRevision(const std::string& key_value, const std::vector<events::LeaseGrant>& grants) {
    const int64_t revision = ++wanted_.revision;
    events::SegmentWriter writer({.cluster = "prod",
                                  .cluster_id = kTimeline.cluster_id,
                                  .timeline_revision = kTimeline.number,
                                  .writer = 1,
                                  .first_revision = revision});
    writer.Add({.revision = revision, .events = {{false, key_value}}});
    wanted_.segments.push_back(Put({.kind = catalog::Kind::kSegment,
                                    .name = fmt::format("prod/added-{}", revision),
                                    .first_revision = revision,
                                    .last_revision = revision},
                                   writer.Finish(grants)));
  }
  void AddPutWithLease(int64_t lease, const std::vector<events::LeaseGrant>& grants) {
    std::string put;
    mvcc::AppendKeyValue({.key = "k", .lease = lease}, &put);
    AddRevision(put, grants);
  }
  void ReplaceBase(std::string_view bytes) {
    wanted_.base.name += "-replaced";
    wanted_.base = Put(wanted_.base, bytes);
  }
  void EditBase(std::string_view name, const std::function<void(bolt::WriteBucket&)>& edit) {
    files_.Put("/edited", golden_.substr(0, golden_.size() - snapshot::kTrailerBytes));
    ASSERT_OK_AND_ASSIGN(const auto db, bolt::DB::Open(files_, "/edited", {}, base::SystemClock()));
    ASSERT_OK_AND_ASSIGN(const auto tx, db->BeginWrite());
    edit(**tx->CreateBucketIfMissing(name));
    ASSERT_OK(tx->Commit());
    ReplaceBase(*files_.Contents("/edited"));
  }

  static std::string KeyOfLease(uint64_t id) {
    std::string key(8, '\0');
    base::StoreBe64(key.data(), id);
    return key;
  }
  std::string BuiltValue(std::string_view bucket, std::string_view key) {
    const auto db = snapshot::OpenChecked(files_, base::SystemClock(), "/db", {});
    return std::string(db->tx->bucket(bucket)->Get(key)->value_or("missing"));
  }

  Materials wanted_ = WithSegments(3);
  std::shared_ptr<stores::Store> store_ = a_;
  absl::Status catalog_status_;
  std::vector<std::string> warnings_;
};

TEST_F(BuildDbTest, ReportsWhatItBuiltOverAnyOlderFile) {
  files_.Put("/db", golden_ + golden_ + golden_ + "stale");
  wanted_.revision -= 5;
  ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
  EXPECT_EQ(built.path, "/db");
  EXPECT_EQ(built.base, wanted_.base.name);
  EXPECT_EQ(built.segments, 3u);
  EXPECT_EQ(built.bounds.revision, wanted_.revision);
  EXPECT_EQ(built.replay.rows_added, 50u);
  EXPECT_THAT(built.proof.value(), testing::FieldsAre(bounds_.revision, 0, hash_.hash));
  EXPECT_THAT(built.notes, IsEmpty());
  for (const auto took : {built.fetch_time, built.replay_time, built.proof_time}) {
    EXPECT_GT(took.count(), 0);
  }
  EXPECT_EQ(files_.Contents("/db")->find("stale"), std::string::npos);
}

TEST_F(BuildDbTest, ReportsItsProgress) {
  wanted_ = WithSegments(2);
  const uint64_t last = wanted_.segments[1].plain_bytes;
  const uint64_t all = golden_.size() + wanted_.segments[0].plain_bytes + last;
  std::vector<uint64_t> bytes, rows;
  const auto fetched = [&](uint64_t done, uint64_t total) {
    EXPECT_EQ(total, all);
    if (done >= golden_.size()) bytes.push_back(done);
  };
  ASSERT_OK(Build({fetched, [&](uint64_t done) { rows.push_back(done); }}));
  EXPECT_THAT(bytes, ElementsAre(golden_.size(), all - last, all));
  EXPECT_THAT(rows, ElementsAre(20u, 40u));
}

TEST_F(BuildDbTest, ReadsADistantRollUpInOneRequestBesideTheSnapshot) {
  RollUpIn({"a"});
  wanted_ = WithSegments(3);
  std::atomic<int> requests = 0;
  std::promise<void> second_request;
  const std::future<void> overlap = second_request.get_future();
  store_ = std::make_shared<DistantStore>(a_, [&](std::string_view) {
    if (++requests == 2) second_request.set_value();
    EXPECT_EQ(overlap.wait_for(std::chrono::seconds(10)), std::future_status::ready);
    return absl::OkStatus();
  });
  ASSERT_OK(Build());
  EXPECT_EQ(requests.load(), 2);
}

TEST_F(BuildDbTest, TakesWhatSegmentsShareOnce) {
  const catalog::Object first = wanted_.segments[0];
  wanted_.segments.insert(wanted_.segments.begin(), 10, first);
  ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
  EXPECT_EQ(built.replay.rows_added, 60u);
}

TEST_F(BuildDbTest, StoresAPutWholeAndOfADeletionTheKeyAlone) {
  ASSERT_OK(Build());
  const int64_t revision = wanted_.revision;
  const std::string put = BuiltValue("key", mvcc::RevisionKeyBytes({revision, 0}).view());
  EXPECT_EQ(mvcc::DecodeKeyValue(put)->value, "v");
  std::string deleted;
  mvcc::AppendKeyValue({.key = fmt::format("new/{}", revision - 5)}, &deleted);
  EXPECT_EQ(BuiltValue("key", mvcc::RevisionKeyBytes({revision, 1}, true).view()), deleted);
}

TEST_F(BuildDbTest, GrantsTheLeasesInUseWithTheirArchivedOrTheDefaultTtl) {
  wanted_ = WithSegments(0);
  AddPutWithLease(0, {{901, 1}, {902, 0}, {904, 5}});
  for (const int64_t lease : {901, 902, 903}) AddPutWithLease(lease, {});
  ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
  EXPECT_EQ(built.replay.leases_added, 3u);
  EXPECT_EQ(BuiltValue("lease", KeyOfLease(901)), snapshot::LeaseRecord(901, 1));
  EXPECT_EQ(BuiltValue("lease", KeyOfLease(902)), snapshot::LeaseRecord(902, 33));
  EXPECT_EQ(BuiltValue("lease", KeyOfLease(903)), snapshot::LeaseRecord(903, 33));
  EXPECT_THAT(built.notes, ElementsAre(HasSubstr("backups: 1. They expire after 33 s")));
}

TEST_F(BuildDbTest, FailsIfALeaseCannotBeGranted) {
  EditBase("lease", [](bolt::WriteBucket& b) { EXPECT_OK(b.CreateBucket(KeyOfLease(901))); });
  AddPutWithLease(901, {});
  EXPECT_THAT(Failure().ToString(), HasSubstr(wanted_.segments.back().name));
}

TEST_F(BuildDbTest, SaysThatAlarmsAreDropped) {
  EditBase("alarm", [](bolt::WriteBucket& b) { EXPECT_OK(b.Put("raised", "")); });
  ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
  EXPECT_THAT(built.notes, ElementsAre(HasSubstr("are dropped")));
}

TEST_F(BuildDbTest, TheNewestStatedHashMustMatchWithItsCompaction) {
  std::vector<catalog::Proof>& proofs = wanted_.base.proofs;
  proofs[0].hash ^= 1;
  proofs.push_back(
      {.method = catalog::Proof::Method::kHashByRpc, .to = bounds_.revision, .hash = hash_.hash});
  proofs.push_back({.method = catalog::Proof::Method::kRows, .to = 2});
  EXPECT_OK(Build());
  proofs[1].compact_revision = 1;
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("proof failed")));
  proofs[1].to = bounds_.revision + 1;
  EXPECT_THAT(Failure().ToString(), HasSubstr("future revision"));
}

TEST_F(BuildDbTest, RefusesASnapshotThatIsNotAsLogged) {
  for (int64_t* field : {&wanted_.base.last_revision, &wanted_.base.compact_revision}) {
    ++*field;
    EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("the log says")));
    --*field;
  }
  ReplaceBase(std::string(16384, 'x'));
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss));
}

TEST_F(BuildDbTest, RefusesASegmentThatIsNotAsLogged) {
  std::vector<catalog::Object> wrong(3, wanted_.segments[1]);
  ++wrong[0].timeline.cluster_id;
  ++wrong[1].timeline.number;
  ++wrong[2].first_revision;
  for (const catalog::Object& segment : wrong) {
    wanted_.segments[1] = segment;
    EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("1.seg: it is not the")));
  }
}

TEST_F(BuildDbTest, RefusesMaterialsThatDoNotLeadToTheRevision) {
  ++wanted_.revision;
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("the segments end at")));
  wanted_.segments.erase(wanted_.segments.begin());
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("does not follow")));
  wanted_.revision = 0;
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kOutOfRange));
  wanted_ = WithSegments(0);
  AddRevision("\xff", {});
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr("prod/added-")));
}

TEST_F(BuildDbTest, ADiskErrorIsReturnedAndLeavesNoFile) {
  files_.FailAt(0, absl::OkStatus());
  ASSERT_OK(Build());
  const uint64_t changes = files_.ChangesSinceFailAt();
  ASSERT_OK(files_.Remove("/db"));
  for (uint64_t at = 1; at <= changes; ++at) {
    files_.FailAt(at, absl::InternalError("disk error"), true);
    EXPECT_THAT(Failure().ToString(),
                testing::AllOf(HasSubstr("disk error"), Not(HasSubstr("removed")),
                               Not(HasSubstr("in store"))))
        << at;
  }
  files_.FailAt(changes, absl::InternalError("disk error"));
  EXPECT_THAT(Build().status().ToString(), HasSubstr("/db could not be removed"));
}

class BuildDbFallbackTest : public BuildDbTest {
 protected:
  catalog::Object& AddSpareSnapshot() {
    catalog::Object spare = inventory_.objects[0];
    spare.name = "prod/spare";
    spare.last_seen.to += base::Duration(1);
    return inventory_.objects.emplace_back(Put(spare, golden_));
  }
  void Lose(const catalog::Object& object) { ASSERT_OK(a_->LoseObject(object.name, Soon())); }
};

TEST_F(BuildDbFallbackTest, AnotherSnapshotServesForOneThatIsDamagedOrOutOfReach) {
  AddSpareSnapshot();
  StatusCode error = StatusCode::kCancelled;
  store_ = std::make_shared<DistantStore>(a_, [&](std::string_view name) {
    return name == wanted_.base.name ? absl::Status(error, "no luck") : absl::OkStatus();
  });
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kCancelled));
  for (const StatusCode code :
       {StatusCode::kDataLoss, StatusCode::kUnavailable, StatusCode::kDeadlineExceeded}) {
    error = code;
    ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
    EXPECT_EQ(built.base, "prod/spare");
    EXPECT_EQ(built.bounds.revision, wanted_.revision);
    EXPECT_THAT(built.notes, ElementsAre(testing::MatchesRegex(
                                 ".*no luck.* from prod/spare and 3 segments .* and roles")));
    EXPECT_EQ(warnings_, built.notes);
  }
}

TEST_F(BuildDbFallbackTest, WithoutACatalogTheFirstFailureIsReturned) {
  AddSpareSnapshot();
  Lose(wanted_.base);
  catalog_status_ = absl::UnavailableError("down");
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr(wanted_.base.name)));
}

TEST_F(BuildDbFallbackTest, NamesTheNewestRevisionBeforeALostSegment) {
  Lose(wanted_.segments[1]);
  EXPECT_THAT(Failure(),
              StatusIs(StatusCode::kDataLoss,
                       EndsWith(fmt::format("without it is {}", bounds_.revision + 10))));
  EXPECT_THAT(warnings_, IsEmpty());
}

TEST_F(BuildDbFallbackTest, WarnsIfALostBlockCannotBeSplitIntoItsSegments) {
  inventory_.objects[2].segments = 2;
  inventory_.objects[2].container = "prod/roll-up";
  wanted_ = WithSegments(3);
  Lose(wanted_.segments[1]);
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss));
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("`repair` rebuilds it")));
}

TEST_F(BuildDbFallbackTest, TriesEachSnapshotOnceAndAtMost32) {
  Lose(wanted_.base);
  for (const size_t others : {2u, 40u}) {
    inventory_.objects.resize(4);
    for (size_t i = 0; i < others; ++i) {
      inventory_.objects.emplace_back(wanted_.base).name = fmt::format("prod/lost-{}", i);
    }
    EXPECT_THAT(Failure().ToString(),
                testing::AllOf(HasSubstr(wanted_.base.name), Not(HasSubstr("earlier revision"))));
    EXPECT_EQ(warnings_.size(), others == 2 ? 2u : 31u);
  }
}

TEST_F(BuildDbFallbackTest, ASuspectSnapshotServesForARevisionInDoubt) {
  AddSpareSnapshot().suspect = catalog::kSalvaged;
  Lose(wanted_.base);
  ASSERT_OK_AND_ASSIGN(const BuiltDb built, Build());
  EXPECT_THAT(built.notes, ElementsAre(EndsWith("that snapshot is suspect")));
}

TEST_F(BuildDbFallbackTest, ASuspectSnapshotDoesNotServeForASoundRevision) {
  catalog::Object& spare = AddSpareSnapshot();
  wanted_ = WithSegments(0);
  Lose(wanted_.base);
  for (const std::string_view why : {catalog::kSalvaged, catalog::kDistrusted}) {
    spare.suspect = why;
    EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr(wanted_.base.name))) << why;
  }
  wanted_.base.suspect = catalog::kDistrusted;
  EXPECT_OK(Build());
}

TEST_F(BuildDbFallbackTest, TheFollowerOfASuspectSnapshotDoesNotServeForASoundRevision) {
  catalog::Object suspect = AddSpareSnapshot();
  inventory_.objects.back().last_seen.to += base::Duration(1);
  suspect.name = "prod/suspect";
  suspect.suspect = catalog::kSalvaged;
  inventory_.objects.push_back(suspect);
  wanted_ = WithSegments(0);
  Lose(wanted_.base);
  EXPECT_THAT(Failure(), StatusIs(StatusCode::kDataLoss, HasSubstr(wanted_.base.name)));
}

}  // namespace
}  // namespace restore
