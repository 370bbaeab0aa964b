#include "member/db_damage.h"

#include "bolt/damage.h"
#include "member/fixture_for_test.h"
#include "member/stored_log.h"

namespace member {
namespace {

void FillDb(TestMember& t) {
  t.options.wal_segment_bytes = 1 << 20;
  ASSERT_OK(t.StartReady());
  for (int i = 10; i < 40; ++i)
    ASSERT_OK(t.Put(fmt::format("k{}", i), fmt::format("value-{:<900}", i)).status);
  ASSERT_OK(t.member->backend().ForceCommit());
}

void DamageValue(TestMember& t) {
  const std::string path = PathsOf(t.options).db;
  const std::string db = *t.disk.Contents(path);
  ASSERT_OK_AND_ASSIGN(const auto file, t.disk.Open(path, {.write = true}));
  for (size_t at = db.find("value-25"); at != std::string::npos; at = db.find("value-25", at + 1))
    ASSERT_OK(file->WriteAt(at, "X"));
  ASSERT_OK(file->Sync());
}

TEST(DbDamageTest, ALongRangeVerifiesRecordsWhenItSendsThem) {
  TestMember t;
  FillDb(t);
  ASSERT_OK_AND_ASSIGN(const auto cursor,
                       mvcc::RangeCursor::Open(t.member->store(), {.key = "k", .range_end = "l"}));
  ASSERT_OK(cursor->Plan(2));
  DamageValue(t);
  std::string out;
  EXPECT_TRUE(bolt::IsDamage(cursor->Next(100, 1 << 20, &out, 2).status()));
  EXPECT_EQ(out, "");
  EXPECT_THAT(std::string(t.observer.fatal.message()),
              testing::AllOf(testing::HasSubstr("legible keys"),
                             testing::Not(testing::HasSubstr("\"k25\""))));
}

TEST(DbDamageTest, AnEntryThatMeetsDamageLeavesNoPartOfItself) {
  TestMember t;
  FillDb(t);
  const int64_t revision = t.member->store().current_revision();
  DamageValue(t);
  pb::TxnRequest request;
  request.add_success()->mutable_request_put()->set_key("a");
  pb::DeleteRangeRequest& deletion = *request.add_success()->mutable_request_delete_range();
  deletion.set_key("k");
  deletion.set_range_end("l");
  deletion.set_prev_kv(true);
  t.member->Propose(RequestKind::kTxn, request.SerializeAsString(),
                    std::make_unique<CallbackProposal>(nullptr));
  ASSERT_OK(t.Until([&] { return !t.observer.fatal.ok(); }));
  EXPECT_EQ(t.member->store().current_revision(), revision);
  EXPECT_FALSE(t.member->backend().ForceCommit().ok());
}

TEST(DbDamageTest, ASalvageResumesAfterAPowerCutAtAnyPoint) {
  base::SeededRandom random(base::TestSeed());
  bool reached = true;
  for (uint64_t n = 1; reached; ++n) {
    SCOPED_TRACE(n);
    TestMember t;
    FillDb(t);
    t.member.reset();
    DamageValue(t);
    const std::string damaged = *t.disk.Contents(PathsOf(t.options).db);
    t.disk.FailAt(n, absl::UnavailableError("the power is cut"));
    const absl::Status salvaged = SalvageDb(t.options);
    reached = t.disk.failure_reached();
    EXPECT_EQ(salvaged.ok(), !reached) << salvaged;
    t.disk.Crash(random);

    ASSERT_OK(SalvageDb(t.options));
    EXPECT_TRUE(t.disk.Contents("/data/member/damaged.db").value_or("") == damaged);
    ASSERT_OK(t.StartReady());
    EXPECT_THAT(t.Keys().size(), testing::AllOf(testing::Ge(26U), testing::Lt(30U)));
  }
}

}  // namespace
}  // namespace member
