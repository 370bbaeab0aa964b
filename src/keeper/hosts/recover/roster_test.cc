#include "recover/roster.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "recover/observations_for_test.h"

namespace recover {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class RosterTest : public DecideTest {
 protected:
  const Roster& Read() { return roster_ = RosterOf(seen_, request_.placement); }
  bool FollowsJournal() { return Read().journal.has_value(); }
  // The names, with "+" after each member that is joining.
  std::string Entries() {
    std::vector<Seat> seats;
    for (const Roster::Entry& entry : Read().entries)
      seats.push_back({.name = entry.seat.name + (entry.joining ? "+" : "")});
    return SeatNames(seats);
  }
  Bundle& AddBundle(const std::string& name, uint64_t host_number, catalog::Time taken = kNow) {
    return seen_.known.bundles.emplace_back(
        Bundle{.name = name,
               .setup = {.service = Service::kStaticPod,
                         .member = {.name = name, .peer_urls = {PeerUrlOf(host_number)}}},
               .taken = taken});
  }
  std::string BundleName(const Seat& seat) {
    const Bundle* const found = BundleFor(seen_.known, seat);
    return found == nullptr ? "none" : found->name;
  }

  Roster roster_;
};

TEST_F(RosterTest, TheMembersOwnListGoesBeforeAJournalAndThatBeforeTheSnapshot) {
  Journal& journal = Attempt(Action::kRepair, Phase::kDone);
  journal.member_ids = {1, 2, 5};
  journal.seats = Seats({1, 2, 5});
  journal.joining = {"m5"};
  journal.retired = Seats({4});
  List(Voters({4, 2, 1}));
  Silence(3);
  EXPECT_EQ(Entries(), "m1 m2 m4");
  EXPECT_THAT(roster_.member_ids, ElementsAre(4, 2, 1));
  EXPECT_EQ(roster_.listed, Voters({4, 2, 1}));
  EXPECT_THAT(roster_.warnings, ElementsAre("m5 at 10.0.0.5 is no member any more"));
  SilenceAll();
  EXPECT_EQ(Entries(), "m1 m2 m5");
  EXPECT_THAT(roster_.member_ids, ElementsAre(1, 2, 5));
  EXPECT_THAT(roster_.listed, IsEmpty());
  EXPECT_THAT(roster_.warnings, IsEmpty());
  host(2).journal.reset();
  EXPECT_EQ(Entries(), "m1 m2 m3");
  EXPECT_THAT(roster_.member_ids, ElementsAre(1, 2, 3));
  EXPECT_EQ(roster_.generation, 0);
}

TEST_F(RosterTest, AnOpenJournalAddsItsSeatsAndKeepsItsRetiredOut) {
  Journal& journal = Attempt(Action::kRepair);
  journal.seats = Seats({1, 2, 5});
  journal.joining = {"m5"};
  journal.retired = Seats({3});
  List(Voters({1, 2, 3, 4}));
  EXPECT_EQ(Entries(), "m1 m2 m4 m5+");
  EXPECT_EQ(SeatNames(roster_.retired), "m3");
  EXPECT_TRUE(roster_.left_open);
}

TEST_F(RosterTest, JournalsRankByGenerationThenPhaseThenHost) {
  host(1).journal = host(3).journal = Attempt(Action::kRepair);
  for (uint64_t i = 1; i <= 3; ++i) host(i).journal->token = AddressOf(i);
  EXPECT_EQ(Read().journal.value().token, AddressOf(1));
  host(2).journal->phase = Phase::kDone;
  EXPECT_EQ(Read().journal.value().token, AddressOf(2));
  host(3).journal->generation = 2;
  EXPECT_EQ(Read().journal.value().token, AddressOf(3));
  EXPECT_EQ(roster_.generation, 2);
}

TEST_F(RosterTest, ASnapshotSupersedesAJournalOnlyIfThatIsDone) {
  seen_.known.snapshot_time = Attempt(Action::kRepair).written;
  EXPECT_TRUE(FollowsJournal());
  Attempt(Action::kRepair, Phase::kDone);
  EXPECT_FALSE(FollowsJournal());
  seen_.known.snapshot_time -= kInstant;
  seen_.known.changed = kNow + 2 * kSameRequestWithin;
  EXPECT_TRUE(FollowsJournal());
  EXPECT_FALSE(roster_.left_open);
}

TEST_F(RosterTest, WritesOfItsClusterOverAnHourLaterSupersedeAnOpenJournal) {
  Journal& journal = Attempt(Action::kRepair);
  seen_.known.changed = kNow + kSameRequestWithin;
  EXPECT_TRUE(FollowsJournal());
  seen_.known.changed += kInstant;
  EXPECT_FALSE(FollowsJournal());
  EXPECT_TRUE(roster_.left_open);
  List({Voter(1), Voter(2), Learner(3)});
  EXPECT_TRUE(FollowsJournal()) << "a voter is still missing";
  journal.cluster_id = 9;
  EXPECT_FALSE(IsOutlived(journal, seen_.known));
}

TEST_F(RosterTest, ARestoreWithoutABackupCountsUnlessItWasUndone) {
  constexpr base::Duration kLate = std::chrono::minutes(10), kSoon = kLate - kInstant;
  const Response survivor{.cluster_id = 7, .revision = 100, .members = Voters({1, 2, 3, 4})};
  Response serves = survivor;
  serves.quorum = true;
  const Response wiped{.cluster_id = 7, .revision = 1, .quorum = true, .members = Voters({4})};
  const Response restored{.cluster_id = 9};
  const struct {
    Phase phase;
    uint64_t restored_hosts;
    base::Duration last_old_write;
    std::optional<Response> fourth;
    bool counts;
  } cases[] = {
      {Phase::kDone, 1, kLate, serves, true},
      {Phase::kDone, 0, kLate, restored, true},
      {Phase::kDone, 0, kLate, survivor, false},
      {Phase::kDone, 0, kLate, std::nullopt, false},
      {Phase::kDone, 0, kSoon, std::nullopt, true},
      {Phase::kDone, 0, kSoon, serves, false},
      {Phase::kCommitted, 2, kLate, std::nullopt, false},
      {Phase::kCommitted, 3, kLate, std::nullopt, true},
      {Phase::kCommitted, 3, kSoon, serves, false},
      {Phase::kCommitted, 0, kSoon, survivor, true},
      {Phase::kCommitted, 0, kSoon, wiped, true},
  };
  for (const auto& one : cases) {
    SCOPED_TRACE(&one - cases);
    Reset(4);
    SilenceAll();
    NewCluster(Action::kRestore, one.phase).seats = Seats({1, 2, 3, 4});
    for (uint64_t i = one.restored_hosts + 1; i <= 4; ++i) host(i).restored.clear();
    host(4).response = one.fourth;
    seen_.known.changed = kNow + one.last_old_write;
    EXPECT_EQ(FollowsJournal(), one.counts);
    EXPECT_EQ(roster_.cluster_id, one.counts ? 9u : 7u);
    seen_.known.timeline = "later";
    EXPECT_FALSE(FollowsJournal());
    EXPECT_FALSE(roster_.left_open);
  }
}

TEST_F(RosterTest, AListIsUsedOnlyIfItsMemberContinuesTheBackups) {
  const auto same = Voters({1, 2, 3}), replaced = Voters({1, 4, 5});
  const struct {
    Response response;
    bool used;
  } cases[] = {
      {{.cluster_id = 7, .revision = 80, .members = same}, true},
      {{.cluster_id = 7, .revision = 79, .members = same}, false},
      {{.cluster_id = 7, .revision = 90, .quorum = true, .learner = true, .members = same}, false},
      {{.cluster_id = 7, .revision = 90, .members = replaced}, true},
      {{.cluster_id = 7, .revision = 89, .members = replaced}, false},
      {{.cluster_id = 8, .revision = 90, .members = replaced}, false},
      {{.cluster_id = 7, .revision = 90, .keys = 25, .members = replaced}, true},
      {{.cluster_id = 7, .revision = 90, .keys = 24, .members = replaced}, false},
      {{.cluster_id = 7, .revision = 90, .members = Voters({1, 4})}, true},
      {{.cluster_id = 7, .revision = 90, .members = {Voter(1), Learner(4)}}, false},
  };
  SilenceAll();
  seen_.known.snapshot_revision = 80;
  for (const auto& one : cases) {
    host(3).response = one.response;
    host(3).response->member_id = 1;
    EXPECT_EQ(!Read().listed.empty(), one.used) << &one - cases;
  }
}

TEST_F(RosterTest, AMemberCountsIfItListsAMajorityOfTheRosterTheJournalOrTheSnapshot) {
  Roster roster{.cluster_id = 7, .member_ids = {4, 5, 6}};
  EXPECT_TRUE(roster.Counts(seen_.known, Voters({4, 5})));
  EXPECT_TRUE(roster.Counts(seen_.known, Voters({1, 2})));
  EXPECT_FALSE(roster.Counts(seen_.known, Voters({7, 8})));
  roster.journal = Journal();
  EXPECT_FALSE(roster.Counts(seen_.known, Voters({7, 8})));
  roster.journal->member_ids = {7, 8, 9};
  EXPECT_TRUE(roster.Counts(seen_.known, Voters({7, 8})));
  EXPECT_FALSE(roster.Counts(seen_.known, Voters({1, 4, 7})));
  roster.cluster_id = 9;
  EXPECT_FALSE(roster.Counts(seen_.known, Voters({1, 2})));
}

TEST_F(RosterTest, ALearnerCountsByItsClusterId) {
  EXPECT_TRUE(Read().Counts(seen_.known, Response{.cluster_id = 7, .learner = true}));
  EXPECT_FALSE(Read().Counts(seen_.known, Response{.cluster_id = 8, .learner = true}));
}

TEST_F(RosterTest, ALoneMemberCountsOnlyUntilTheClusterHasGrown) {
  Reset(1);
  EXPECT_TRUE(Read().Counts(seen_.known, Voters({1})));
  List(Voters({1, 2}));
  EXPECT_FALSE(Read().Counts(seen_.known, Voters({1})));
}

TEST_F(RosterTest, AfterABreakInItsHistoryAClusterNeedsHalfOfItsKeys) {
  Known& known = seen_.known;
  Roster roster = Read();
  Response response = *host(1).response;
  response.keys = 24;
  known.timelines = {{.cluster_id = 7, .number = 1}};
  known.timeline = known.timelines[0].Name();
  EXPECT_TRUE(roster.Counts(known, response));
  known.timelines.push_back({.cluster_id = 7, .number = 2});
  EXPECT_FALSE(roster.Counts(known, response));
  response.keys = 25;
  EXPECT_TRUE(roster.Counts(known, response));
  response.keys.reset();
  EXPECT_TRUE(roster.Counts(known, response));
  response.keys = 0;
  roster.cluster_id = response.cluster_id = 9;
  EXPECT_TRUE(roster.Counts(known, response)) << "a rollback may have few keys";
}

TEST_F(RosterTest, ABundleAfterTheSnapshotAndTheJournalShowsAnotherVoter) {
  SilenceAll();
  AddBundle("m4", 4);
  EXPECT_EQ(Entries(), "m1 m2 m3") << "the snapshot's time is unknown";
  seen_.known.snapshot_time = kNow;
  EXPECT_EQ(Entries(), "m1 m2 m3");
  seen_.known.snapshot_time -= kInstant;
  EXPECT_EQ(Entries(), "m1 m2 m3 m4");
  EXPECT_EQ(roster_.late_voters, 1u);
  Journal& journal = Attempt(Action::kRepair);
  EXPECT_EQ(Entries(), "m1 m2 m3");
  journal.written -= kInstant;
  EXPECT_EQ(Entries(), "m1 m2 m3 m4");
  journal.retired = Seats({4});
  EXPECT_EQ(Entries(), "m1 m2 m3");
}

TEST_F(RosterTest, ALateBundleNeedsANameAndAHostOfItsOwn) {
  SilenceAll();
  seen_.known.snapshot_time = kNow - kInstant;
  AddBundle("m1", 5);
  AddBundle("renamed", 2);
  AddBundle("worker", 6).setup.member.peer_urls.clear();
  AddBundle("m4", 4);
  AddBundle("m4", 7);
  EXPECT_EQ(Entries(), "m1 m2 m3 m4");
}

TEST_F(RosterTest, AVoterThatLeftIsReportedUnlessARecoveryRetiredIt) {
  List(Voters({1, 2}));
  Silence(3);
  seen_.known.snapshot_time = kNow;
  AddBundle("m4", 4, kNow + kInstant);
  EXPECT_EQ(Entries(), "m1 m2");
  EXPECT_THAT(roster_.warnings, ElementsAre(HasSubstr("m4 at 10.0.0.4 is no member"),
                                            HasSubstr("m3 at 10.0.0.3 is no member")));
  Attempt(Action::kRepair, Phase::kDone).retired = Seats({3, 4});
  EXPECT_THAT(Read().warnings, IsEmpty());
}

TEST_F(RosterTest, LearnersComeFromTheSameEvidenceAsVoters) {
  seen_.known.members.push_back(Learner(4));
  Attempt(Action::kRepair, Phase::kDone);
  List({Voter(1), Voter(2), Voter(3), Learner(5)});
  EXPECT_THAT(Read().learners, ElementsAre(Learner(5)));
  SilenceAll();
  EXPECT_THAT(Read().learners, IsEmpty());
  host(2).journal.reset();
  EXPECT_THAT(Read().learners, ElementsAre(Learner(4)));
  EXPECT_THAT(roster_.member_ids, ElementsAre(1, 2, 3));
}

TEST_F(RosterTest, AMemberWithoutAPeerUrlHasNoSeat) {
  List({Voter(1), Voter(2), Voter(3), {.id = 4, .name = "m4"}, {.id = 5, .learner = true}});
  EXPECT_EQ(Entries(), "m1 m2 m3");
  EXPECT_THAT(roster_.learners, IsEmpty());
}

TEST_F(RosterTest, ALearnerIsReportedUntilItIsPlacedOrDeclaredGone) {
  List({Voter(1), Voter(2), Learner(3), Learner(4)});
  EXPECT_EQ(Entries(), "m1 m2");
  EXPECT_THAT(roster_.warnings,
              ElementsAre(HasSubstr("--gone m3"), HasSubstr("--host m4=10.0.0.4")));
  request_.placement = {.hosts = {{"m4", "new"}}, .gone = {"m3"}};
  EXPECT_EQ(Entries(), "m1 m2 m4+");
  EXPECT_EQ(roster_.fault, absl::OkStatus());
  EXPECT_EQ(SeatNames(roster_.retired), "m3");
  EXPECT_EQ(SeatNames(roster_.vacant), "");
  EXPECT_THAT(roster_.learners, IsEmpty());
  EXPECT_THAT(roster_.warnings, IsEmpty());
}

TEST_F(RosterTest, AFormerMemberJoinsAgainWhenItGetsAHost) {
  List(Voters({1, 2}));
  Journal& journal = Attempt(Action::kRepair, Phase::kDone);
  journal.retired = Seats({4, 6});
  journal.vacant = Seats({5, 6});
  EXPECT_EQ(SeatNames(Read().left_behind), "m4 m6 m5");
  request_.placement.hosts = {{"m2", "b"}, {"m3", "c"}, {"m4", "d"}, {"m5", "e"}};
  ASSERT_EQ(Entries(), "m1 m2 m3+ m4+ m5+");
  EXPECT_EQ(SeatNames(roster_.vacant), "m6");
  EXPECT_EQ(SeatNames(roster_.left_behind), "m6");
  EXPECT_FALSE(roster_.entries[0].named);
  EXPECT_EQ(roster_.entries[0].destination, AddressOf(1));
  EXPECT_TRUE(roster_.entries[1].named);
  EXPECT_EQ(roster_.entries[1].destination, "b");
  EXPECT_EQ(roster_.entries[4].destination, "e");
}

TEST_F(RosterTest, AMemberIsFoundByAFormerNameUnlessAnotherHasItNow) {
  Seat& seat = Attempt(Action::kRepair, Phase::kDone).seats[1];
  seat.former_names = {"before", "m3"};
  seat.former_addresses = {AddressOf(8)};
  EXPECT_EQ(Read().entries.at(1).seat.former_addresses, seat.former_addresses);
  EXPECT_THAT(roster_.entries[0].seat.former_addresses, IsEmpty());
  request_.placement.gone = {"before"};
  EXPECT_EQ(Entries(), "m1 m3");
  request_.placement.gone = {"m3"};
  EXPECT_EQ(Entries(), "m1 m2");
}

TEST_F(RosterTest, AMemberMayBeDeclaredGoneAgain) {
  Journal& journal = Attempt(Action::kRepair, Phase::kDone);
  journal.retired = Seats({4});
  journal.vacant = Seats({3, 5});
  request_.placement.gone = {"m2", "m3", "m4", "m5"};
  EXPECT_EQ(Entries(), "m1");
  EXPECT_EQ(roster_.fault, absl::OkStatus());
  EXPECT_EQ(SeatNames(roster_.retired), "m2 m3");
  EXPECT_EQ(SeatNames(roster_.vacant), "m3 m5 m2");
}

TEST_F(RosterTest, TheErrorForAnUnknownNameListsTheKnownOnes) {
  Attempt(Action::kRepair, Phase::kDone).vacant = Seats({4});
  const std::string rest = " x: no such member; the backups and hosts know m1, m2, m3, m4 (gone)";
  request_.placement = {.hosts = {{"x", "new"}}};
  EXPECT_EQ(Read().fault, absl::InvalidArgumentError("--host" + rest));
  request_.placement = {.gone = {"x"}};
  EXPECT_EQ(Read().fault, absl::InvalidArgumentError("--gone" + rest));
}

TEST_F(RosterTest, TheViewHasTheMembersThatRespond) {
  Silence(1);
  CutOff(2);
  EXPECT_TRUE(std::holds_alternative<capture::Quorate>(ViewOf(seen_, Read()).state));
  Silence(3);
  const capture::ClusterView view = ViewOf(seen_, Read());
  EXPECT_TRUE(std::holds_alternative<capture::Survivors>(view.state));
  ASSERT_EQ(view.members.size(), 1u);
  EXPECT_EQ(view.members[0].endpoint, AddressOf(2));
}

TEST_F(RosterTest, ABundleIsChosenByPeerUrlThenNameThenFormerName) {
  const Seat seat{.name = "m1", .peer_urls = {PeerUrlOf(1)}, .former_names = {"before"}};
  seen_.known.bundles.clear();
  EXPECT_EQ(BundleName(seat), "none");
  AddBundle("m1", 1).setup.service = Service::kUnknown;
  EXPECT_EQ(BundleName(seat), "none");
  AddBundle("newer", 2);
  AddBundle("older", 3, kNow - kInstant);
  EXPECT_EQ(BundleName(seat), "newer");
  AddBundle("before", 4);
  EXPECT_EQ(BundleName(seat), "before");
  AddBundle("m1", 5);
  EXPECT_EQ(BundleName(seat), "m1");
  AddBundle("same URL", 1);
  EXPECT_EQ(BundleName(seat), "same URL");
}

TEST_F(RosterTest, ABundleIsOutdatedOnceMostMembersHaveBundledOtherKeys) {
  const struct {
    std::vector<uint64_t> hosts;
    catalog::Time taken;
    const char* keys;
    const char* chosen;
  } cases[] = {
      {{2, 3, 4}, kNow + kInstant, "C", "other"},
      {{2, 3, 9}, kNow + kInstant, "C", "m1"},
      {{2, 3, 4}, kNow, "C", "m1"},
      // During a rotation, a key is added or dropped.
      {{2, 3, 4}, kNow + kInstant, "ABC", "m1"},
      {{2, 3, 4}, kNow + kInstant, "B", "m1"},
  };
  Reset(4);
  for (const char* path : {"/ca.crt", "/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/pki/sa.pub"}) {
    for (const auto& one : cases) {
      seen_.known.bundles.clear();
      for (const uint64_t i : one.hosts)
        AddBundle("other", i, one.taken).files[path].content = one.keys;
      Bundle& own = AddBundle("m1", 1);
      own.setup.tls.ca_file = "/ca.crt";
      own.files[path].content = "AB";
      EXPECT_EQ(BundleName(SeatOf(Voter(1))), one.chosen) << path << " " << &one - cases;
    }
  }
}

}  // namespace
}  // namespace recover
