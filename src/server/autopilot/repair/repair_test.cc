#include "repair/repair.h"

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/random.h"
#include "base/sha256.h"
#include "base/testing.h"
#include "bolt/db.h"
#include "mvcc/key_value.h"
#include "repair/stopped_member_for_test.h"

namespace repair {
namespace {

using base::IsOkAndHolds;
using Ids = std::vector<uint64_t>;

constexpr const char* kKeptDb = "/data/member/replaced.db";
constexpr const char* kCopyMarker = "/data/member/db-copy-of";

struct DbContents {
  uint64_t index = 5;
  std::string values = "abc";  // a put for each letter, from revision 2 on
  int64_t compacted = 0;
  Ids voters = {1, 2, 3};
  Ids learners = {};
  std::array<std::string, 3> extra = {};  // a bucket, a key and a value
};

std::string DbFile(const DbContents& contents) {
  test_support::MemoryFiles files;
  const auto db =
      bolt::DB::Open(files, "/db", {.map_reserve_bytes = 0, .checksums = {.enabled = true}},
                     base::SystemClock())
          .value();
  const auto tx = db->BeginWrite().value();
  for (int i = 0; i < mvcc::kBucketCount; ++i)
    EXPECT_OK(tx->CreateBucketIfMissing(mvcc::BucketName(static_cast<mvcc::Bucket>(i))));
  const auto put = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    EXPECT_OK(tx->CreateBucketIfMissing(bucket).value()->Put(key, value));
  };
  std::string number(8, '\0');
  base::StoreBe64(number.data(), contents.index);
  put("meta", "consistent_index", number);
  base::StoreBe64(number.data(), kOldState.term);
  put("meta", "term", number);
  if (contents.compacted > 0)
    put("meta", "finishedCompactRev", mvcc::EncodeRevisionKey({contents.compacted, 0}));
  int64_t revision = 1;
  for (const char letter : contents.values) {
    ++revision;
    const std::string text = fmt::format("value-{}", letter);
    std::string record;
    mvcc::AppendKeyValue({text, revision, revision, 1, text}, &record);
    put("key", mvcc::EncodeRevisionKey({revision, 0}), record);
  }
  for (const uint64_t id : contents.voters)
    put("members", base::IdToHex(id), cluster::EncodeMember({.id = id}));
  for (const uint64_t id : contents.learners)
    put("members", base::IdToHex(id), cluster::EncodeMember({.id = id, .is_learner = true}));
  if (!contents.extra[0].empty()) put(contents.extra[0], contents.extra[1], contents.extra[2]);
  EXPECT_OK(tx->Commit());
  return files.Contents("/db").value();
}

// The checksums notice it, and nothing else does.
std::string WithFlippedBit(std::string db) {
  db.at(db.find("consistent_index") + 16) ^= 1;
  return db;
}

struct PeerResponses {
  absl::StatusOr<PeerState> before;
  absl::StatusOr<PeerState> after;
  absl::StatusOr<mvcc::HashKv> hash;
};

// What the other members respond, what they were asked, and the time.
struct FakeCluster final : base::Clock {
  explicit FakeCluster(const DbContents& contents) : db(DbFile(contents)), index(contents.index) {
    test_support::MemoryFiles files;
    base::SeededRandom random(1);
    files.Put("/db", db);
    const snapshot::HashKv hash = snapshot::HashKvOffline(files, *this, "/db", 0, {}).value();
    const auto backend =
        mvcc::Backend::Open({.files = &files, .clock = this, .random = &random, .path = "/db"})
            .value();
    const PeerState state{index, FingerprintsOf(*backend->View()).value()};
    for (const Ids& ids : {contents.voters, contents.learners}) {
      for (const uint64_t id : ids)
        peers[id] = {state, state,
                     mvcc::HashKv{hash.hash, hash.hash_revision, hash.compact_revision}};
    }
    peers.erase(1);
  }
  base::Duration Monotonic() const override { return now += drift; }
  base::Duration Wall() const override { return now; }

  std::string db;
  uint64_t index;
  std::map<uint64_t, PeerResponses> peers;
  absl::Status find, open, transfer, pause;

  std::set<std::string> urls;
  Ids donors;
  Ids asked_again;
  uint64_t index_min = 0;

  mutable base::Duration now{};
  base::Duration drift{};  // at each reading
};

class FakePeers final : public Peers {
 public:
  explicit FakePeers(FakeCluster& others) : others_(others) {}

  absl::StatusOr<std::vector<cluster::Member>> Find(
      const std::set<std::string>& urls) const override {
    others_.urls = urls;
    RETURN_IF_ERROR(others_.find);
    std::vector<cluster::Member> members;
    for (const auto& entry : others_.peers) members.push_back({.id = entry.first});
    return members;
  }
  absl::StatusOr<PeerState> State(const cluster::Member& peer, uint64_t index_min) const override {
    if (index_min == 0) return others_.peers.at(peer.id).before;
    EXPECT_EQ(index_min, others_.index);
    others_.asked_again.push_back(peer.id);
    return others_.peers.at(peer.id).after;
  }
  absl::StatusOr<DbDownload> OpenDb(const cluster::Member& peer,
                                    uint64_t index_min) const override {
    others_.donors.push_back(peer.id);
    others_.index_min = index_min;
    RETURN_IF_ERROR(others_.open);
    return DbDownload{others_.index, [this](base::File& file) -> absl::Status {
                        RETURN_IF_ERROR(file.Append(others_.db));
                        return others_.transfer;
                      }};
  }
  absl::StatusOr<mvcc::HashKv> Hash(const cluster::Member& peer,
                                    const snapshot::HashKv&) const override {
    return others_.peers.at(peer.id).hash;
  }
  absl::Status Pause(base::Duration duration) const override {
    others_.now += duration;
    return others_.pause;
  }

 private:
  FakeCluster& others_;
};

// Member 1, whose db is intact but differs from that of the others.
struct WrongMember : StoppedMember {
  explicit WrongMember(const DbContents& theirs = {}) : others(theirs) {
    files.Put(paths.db, DbFile({.values = "xyz"}));
    EXPECT_OK(files.Remove(kDownload));
  }

  absl::StatusOr<uint64_t> Replace() { return ReplaceDb(flags, options); }
  bool HasTheirDb() const { return Contents(paths.db) == others.db; }

  // The repair must fail and leave the files as they were.
  testing::AssertionResult Refuses(std::string_view reason) {
    const std::string db = Contents(paths.db);
    const std::vector<std::string> before = files.AllPaths();
    const absl::Status status = Replace().status();
    EXPECT_TRUE(Contents(paths.db) == db);
    EXPECT_EQ(files.AllPaths(), before);
    return testing::AssertionResult(base::Message(status).find(reason) != std::string_view::npos)
           << status;
  }

  FakeCluster others;
  base::SeededRandom random{1};
  member::MemberOptions flags{
      .data_dir = "/data",
      .peer_urls = {"http://m1:2380"},
      .initial_cluster = {{"m1", {"http://m1:2380"}}, {"m2", {"http://m2:2380"}}},
      .files = &files,
      .clock = &others,
      .random = &random};
  Options options{
      .connect = [this](const wal::Metadata&) { return std::make_unique<FakePeers>(others); },
      .calls = std::launch::deferred,
      .patience = {}};
};

absl::Status PeerDown() { return absl::UnavailableError("down"); }

TEST(ReplaceDbTest, InstallsAConfirmedDbAndKeepsTheOldOneAndTheVote) {
  WrongMember m;
  const std::string old = m.Contents(m.paths.db);
  m.files.Put(kCopyMarker, "3");
  m.files.Put(kDownload, "left over");
  testing::internal::CaptureStderr();
  EXPECT_THAT(m.Replace(), IsOkAndHolds(0U));
  EXPECT_THAT(testing::internal::GetCapturedStderr(), testing::HasSubstr(kKeptDb));
  m.files.CrashAll(/*keep=*/false);
  EXPECT_TRUE(m.HasTheirDb());
  EXPECT_TRUE(m.Contents(kKeptDb) == old);
  EXPECT_FALSE(base::Exists(m.files, kCopyMarker));
  EXPECT_EQ(m.Scan().state, kOldState);
  EXPECT_EQ(m.others.urls, std::set<std::string>{"http://m2:2380"});
}

TEST(ReplaceDbTest, NeedsAWalAndPeers) {
  WrongMember m;
  m.flags.initial_cluster.erase("m2");
  EXPECT_TRUE(m.Refuses("has no peers"));
  ASSERT_OK(base::RemoveTree(m.files, m.paths.wal_dir));
  EXPECT_TRUE(m.Refuses("needs an intact WAL"));
}

TEST(ReplaceDbTest, AMemberWithoutPeersOpensOnlyItsWal) {
  WrongMember m;
  m.flags.initial_cluster.erase("m2");
  const auto opens = [&m] {
    return m.files.counters()[test_support::MemoryFiles::Operation::kOpen];
  };
  const uint64_t before = opens();
  ASSERT_OK(OwnLog::Open(m.files, m.paths));
  const uint64_t of_the_wal = opens() - before;
  EXPECT_FALSE(m.Replace().ok());
  EXPECT_EQ(opens() - before, 2 * of_the_wal);
}

TEST(ReplaceDbTest, ReportsTheRequestThatFailed) {
  WrongMember m;
  m.others.transfer = absl::UnavailableError("reset");
  EXPECT_TRUE(m.Refuses("the db of member 3: reset"));
  m.others.open = absl::UnavailableError("withheld");
  EXPECT_TRUE(m.Refuses("the db of member 3: withheld"));
  m.others.peers[2].before = m.others.peers[3].before = PeerDown();
  EXPECT_TRUE(m.Refuses("no peer can send its db; member 2: down; member 3: down"));
  m.others.find = absl::UnavailableError("unreachable");
  EXPECT_TRUE(m.Refuses("unreachable"));
  m.others.pause = absl::CancelledError("interrupted");
  EXPECT_TRUE(m.Refuses("interrupted"));
}

TEST(ReplaceDbTest, TriesTheRespondingPeersInTurnUntilItsPatienceEnds) {
  for (const auto& [patience_s, donors] : std::map<int, Ids>{{0, {2, 4}}, {3, {2, 4, 2, 4}}}) {
    WrongMember m({.voters = {1, 2, 3, 4}});
    m.options.patience = std::chrono::seconds(patience_s);
    m.others.peers[3].before = PeerDown();
    EXPECT_TRUE(m.Refuses("only 2 of 4 voters confirm it; member 3: down"));
    EXPECT_EQ(m.others.donors, donors);
  }
}

TEST(ReplaceDbTest, RequestsADbAsNewAsAnyPeerAndUnlessItsOwnIsLostAsItsCommitIndex) {
  const auto requested = [](uint64_t peer_index, bool lost) {
    WrongMember m;
    m.options.db_contradicts_wal = lost;
    m.others.peers[2].before->index = peer_index;
    m.others.peers[3].before->index = 1;
    EXPECT_OK(m.Replace());
    return m.others.index_min;
  };
  EXPECT_EQ(requested(5, false), 5U);
  EXPECT_EQ(requested(2, false), kOldState.commit);
  EXPECT_EQ(requested(2, true), 2U);
}

TEST(ReplaceDbTest, RefusesADownloadThatItCouldNotStartOn) {
  const std::map<std::string, std::string> downloads = {
      {"checksum", WithFlippedBit(DbFile({}))},
      {"expected sha256", DbFile({}) + std::string(32, 'x')},
      {"not an alarm", DbFile({.extra = {"alarm", "\xff", ""}})},
      {"term", DbFile({.extra = {"meta", "term", "x"}})},
      {"holds no member", DbFile({.extra = {"members", "4", "x"}})},
      {"another raft index", DbFile({.index = 6})},
      {"does not list this member", DbFile({.voters = {2, 3}})}};
  for (const auto& [reason, db] : downloads) {
    WrongMember m;
    m.others.db = db;
    EXPECT_TRUE(m.Refuses(reason)) << reason;
  }
}

TEST(ReplaceDbTest, AVoterThatRespondsAndDoesNotConfirmBlocksEvenALostDb) {
  const std::pair<std::string, std::function<void(PeerResponses&)>> objections[] = {
      {"down", [](PeerResponses& p) { p.after = PeerDown(); }},
      {"down", [](PeerResponses& p) { p.hash = PeerDown(); }},
      {"its users", [](PeerResponses& p) { p.before = p.after = PeerState{}; }},
      {"it is at another revision", [](PeerResponses& p) { ++p.hash->hash_revision; }},
      {"it is at another revision", [](PeerResponses& p) { ++p.hash->compact_revision; }},
      {"its HashKV differs", [](PeerResponses& p) { ++p.hash->hash; }}};
  for (const auto& [reason, object] : objections) {
    WrongMember m;
    object(m.others.peers[2]);
    for (const bool lost : {false, true}) {
      m.options.db_contradicts_wal = lost;
      EXPECT_TRUE(m.Refuses("only 1 of 3 voters confirm it; member 2: " + reason));
    }
  }
}

TEST(ReplaceDbTest, AMajorityOutvotesAnObjectionWhileTheStateChanges) {
  WrongMember m({.voters = {1, 2, 3, 4, 5}});
  ++m.others.peers[3].hash->hash;
  m.others.peers[4].before->fingerprints.pop_back();
  m.others.peers[5].after->fingerprints.pop_back();
  EXPECT_THAT(m.Replace(), IsOkAndHolds(0U));
}

TEST(ReplaceDbTest, OneVoterSufficesOnlyForADbThatCannotBeRight) {
  const std::function<void(WrongMember&)> losses[] = {
      [](WrongMember& m) { m.options.db_contradicts_wal = true; },
      [](WrongMember& m) { m.files.Put(m.paths.db, WithFlippedBit(DbFile({}))); },
      [](WrongMember& m) { EXPECT_OK(m.files.Remove(m.paths.db)); }};
  for (const auto& lose : losses) {
    WrongMember m;
    m.others.peers[2] = {PeerDown(), PeerDown(), PeerDown()};
    EXPECT_TRUE(m.Refuses("only 1 of 3"));
    lose(m);
    EXPECT_THAT(m.Replace(), IsOkAndHolds(3U));
    EXPECT_TRUE(m.HasTheirDb());
    EXPECT_EQ(m.Contents(kCopyMarker), "3");
    EXPECT_EQ(m.others.asked_again, (Ids{3, 3, 3}));
  }
}

TEST(ReplaceDbTest, AnEtcdVoterMustHaveTheHashOfACopy) {
  WrongMember m;
  m.options.db_contradicts_wal = true;
  m.others.peers[3].before = absl::UnimplementedError("it is etcd");
  ++m.others.peers[3].hash->hash;
  EXPECT_TRUE(m.Refuses("only 1 of 3"));
  --m.others.peers[3].hash->hash;
  EXPECT_THAT(m.Replace(), IsOkAndHolds(2U));
}

TEST(ReplaceDbTest, ALearnerNeitherConfirmsNorSufficesAsASource) {
  WrongMember m({.voters = {1, 3, 4}, .learners = {2}});
  m.others.peers[4].before = PeerDown();
  EXPECT_TRUE(m.Refuses("only 1 of 3"));
  m.options.db_contradicts_wal = true;
  EXPECT_THAT(m.Replace(), IsOkAndHolds(3U));
}

TEST(ReplaceDbTest, KeepsADbAheadOfTheWalThatMayBePartOfTheClustersHistory) {
  for (const DbContents& own :
       {DbContents{kLastIndex + 1, "abc", 2}, DbContents{kLastIndex + 1, "ab", 2},
        DbContents{kLastIndex + 1, "xy", 0}}) {
    WrongMember m({.index = 10, .compacted = 2});
    m.files.Put(m.paths.db, DbFile(own));
    EXPECT_TRUE(m.Refuses("ahead of the WAL")) << own.values;
  }
}

TEST(ReplaceDbTest, ReplacesADbThatCastsNoDoubtOnTheWal) {
  constexpr uint64_t kAhead = kLastIndex + 1;
  const std::string ahead = DbFile({.index = kAhead});
  const std::map<std::string, std::string> dbs = {
      {"not ahead", DbFile({.index = kLastIndex})},
      {"damaged", WithFlippedBit(ahead)},
      {"no db", "junk"},
      {"a snapshot", ahead + std::string(base::DigestBytes(base::Sha256(ahead)))},
      {"a bad record", DbFile({.index = kAhead, .extra = {"key", "x", "x"}})},
      {"a later revision", DbFile({.index = kAhead, .values = "abcd"})},
      {"a later compaction", DbFile({.index = kAhead, .compacted = 2})},
      {"other values", DbFile({.index = kAhead, .values = "ax"})}};
  for (const auto& [name, db] : dbs) {
    SCOPED_TRACE(name);
    WrongMember m({.index = 10});
    m.files.Put(m.paths.db, db);
    EXPECT_OK(m.Replace());
    EXPECT_TRUE(m.HasTheirDb() && m.Contents(kKeptDb) == db);
    EXPECT_EQ(m.Scan().snapshots.back().index, 10U);
  }
}

TEST(ReplaceDbTest, KeepsADbThatItCannotCompareWithTheWal) {
  WrongMember m;
  m.files.Put(m.paths.db, DbFile({.extra = {"meta", "consistent_index", "x"}}));
  EXPECT_TRUE(m.Refuses("consistent_index"));
  ASSERT_OK_AND_ASSIGN(const auto in_use, bolt::DB::Open(m.files, m.paths.db, {}, m.others));
  m.others.drift = std::chrono::seconds(2);
  EXPECT_THAT(m.Replace(), base::StatusIs(absl::StatusCode::kDeadlineExceeded));
}

TEST(ReplaceDbTest, DeletesOnlyABlankDb) {
  const std::pair<std::string, bool> is_kept[] = {
      {DbFile({.index = 0, .values = ""}), false},
      {DbFile({.index = 1, .values = ""}), true},
      {DbFile({.index = 0, .values = "a"}), true},
      {DbFile({.index = 0, .values = "", .extra = {"key", "x", "x"}}), true},
      {WithFlippedBit(DbFile({.values = "", .extra = {"meta", "consistent_index", "x"}})), true}};
  for (const auto& [db, kept] : is_kept) {
    WrongMember m;
    m.files.Put(m.paths.db, db);
    EXPECT_OK(m.Replace());
    EXPECT_EQ(base::Exists(m.files, kKeptDb), kept);
  }
}

TEST(ReplaceDbTest, AFailedCleanUpDoesNotHideWhyTheRepairFailed) {
  WrongMember m;
  m.files.Put(kDownload, "left over");
  m.others.find = PeerDown();
  m.files.FailAt(1, absl::InternalError("disk error"));
  EXPECT_EQ(m.Replace().status(), PeerDown());
}

TEST(ReplaceDbTest, ADiskErrorAtAnyStepIsReportedAndLosesNothing) {
  for (const bool copies : {false, true}) {
    const std::string old = copies ? DbFile({.index = 0, .values = ""}) : DbFile({.values = "x"});
    bool failed = true;
    for (uint64_t step = 1; failed; ++step) {
      SCOPED_TRACE(fmt::format("copies {}, step {}", copies, step));
      WrongMember m;
      m.files.Put(m.paths.db, old);
      m.files.Put(kCopyMarker, "9");
      m.options.db_contradicts_wal = copies;
      if (copies) m.others.peers[3].before = PeerDown();
      m.others.pause = absl::CancelledError("no second attempt");
      m.files.FailAt(step, absl::InternalError("disk error"), /*only_once=*/true);
      failed = !m.Replace().ok();
      ASSERT_EQ(failed, m.files.failure_reached());
      m.files.CrashAll(/*keep=*/false);

      EXPECT_EQ(m.Scan().state, kOldState);
      if (copies) {
        EXPECT_TRUE(!m.HasTheirDb() || m.Contents(kCopyMarker) == "2");
      } else {
        EXPECT_TRUE(m.Contents(m.paths.db) == old || m.Contents(kKeptDb) == old);
        EXPECT_TRUE(m.HasTheirDb() || m.Contents(kCopyMarker) == "9");
      }
      EXPECT_OK(m.Replace());
      EXPECT_TRUE(m.HasTheirDb());
    }
  }
}

}  // namespace
}  // namespace repair
