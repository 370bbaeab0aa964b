#include "agent/history.h"

#include "base/testing.h"
#include "catalog/test_inventory.h"

namespace agent {
namespace {

using catalog::kFirst;
using catalog::kSecond;
using testing::ElementsAre;
using testing::HasSubstr;

StateFile StateAt(const catalog::Timeline& timeline, int64_t revision) {
  return {.timeline = timeline, .mark = {.cluster_id = timeline.cluster_id, .revision = revision}};
}

absl::StatusOr<TimelineChoice> Chosen(const catalog::Inventory& stored,
                                      const HistoryEvidence& evidence) {
  return ChooseTimeline(stored, evidence, [](const catalog::Timeline&) { return false; });
}

catalog::Inventory BackedUpTo200() { return catalog::Of({catalog::Full(1, 200, 100)}); }

TEST(ChooseTimeline, SeesNoBreakInAFirstOrAGrowingCluster) {
  const auto first = Chosen({}, {.now = {.cluster_id = 7, .revision = 5}});
  EXPECT_EQ(first->state.timeline.cluster_id, 7u);
  EXPECT_FALSE(first->state.history_break.has_value());

  const capture::HistoryMark grown{.cluster_id = kFirst.cluster_id, .revision = 300};
  EXPECT_EQ(Chosen(BackedUpTo200(), {.remembered = StateAt(kFirst, 200), .now = grown})->why, "");
  const auto joined = Chosen(BackedUpTo200(), {.now = grown});
  EXPECT_EQ(joined->state.timeline, kFirst);
  EXPECT_FALSE(joined->state.history_break.has_value());
}

TEST(ChooseTimeline, SeesAWipeWhateverTheStateDirectoryRemembers) {
  const capture::HistoryMark wiped{.cluster_id = kFirst.cluster_id, .revision = 1};
  for (const auto& remembered : std::vector<std::optional<StateFile>>{
           std::nullopt, StateAt(kFirst, 1), StateAt(kFirst, 200)}) {
    const auto choice = Chosen(BackedUpTo200(), {.remembered = remembered, .now = wiped});
    EXPECT_NE(choice->state.timeline, kFirst);
    EXPECT_EQ(choice->follows, kFirst);
    ASSERT_TRUE(choice->state.history_break.has_value());
    EXPECT_THAT(choice->state.history_break->why, HasSubstr("from 200 to 1"));
  }
}

TEST(ChooseTimeline, KeepersThatCannotSeeEachOtherGiveTwoHistoriesTwoNames) {
  const auto name = [](uint64_t raft_index, int64_t second) {
    const HistoryEvidence evidence{
        .now = {.cluster_id = kFirst.cluster_id, .revision = 1, .raft_index = raft_index},
        .at = std::chrono::seconds(second)};
    return Chosen(BackedUpTo200(), evidence)->state.timeline.Name();
  };
  EXPECT_EQ(name(8, 600), name(8, 601)) << "one history, seen together";
  EXPECT_NE(name(8, 600), name(7, 600));
  EXPECT_NE(name(8, 600), name(8, 660));
  EXPECT_TRUE(catalog::Timeline::Parse(name(8, 600)).has_value());
}

TEST(ChooseTimeline, KeepersThatSeeARestoredClusterAMomentApartGiveItOneName) {
  const auto name = [](int64_t revision, uint64_t raft_index, int64_t second) {
    const HistoryEvidence evidence{.now = {kFirst.cluster_id + 1, revision, raft_index},
                                   .at = std::chrono::seconds(second)};
    return Chosen(BackedUpTo200(), evidence)->state.timeline.Name();
  };
  EXPECT_EQ(name(1000, 5, 600), name(1007, 14, 601));
  EXPECT_NE(name(1000, 5, 600), name(1000, 5, 660)) << "the same restore may be repeated";
}

TEST(ChooseTimeline, JoinsNoTimelineThatBeganAheadOfTheCluster) {
  catalog::Inventory stored;
  stored.timelines.push_back(kSecond);
  stored.starts[kSecond] = {.revision = 5, .raft_index = 20};
  const auto joins = [&](int64_t revision, uint64_t raft_index) {
    return Chosen(stored, {.now = {kSecond.cluster_id, revision, raft_index}})->state.timeline ==
           kSecond;
  };
  EXPECT_TRUE(joins(5, 20));
  EXPECT_FALSE(joins(4, 20));
  EXPECT_FALSE(joins(5, 19));
}

TEST(ChooseTimeline, AnotherNameForARestoredClusterDoesNotUseUpItsMark) {
  const catalog::Timeline twin{.cluster_id = kSecond.cluster_id, .number = 3};
  catalog::Inventory stored = BackedUpTo200();
  stored.timelines.insert(stored.timelines.end(), {kSecond, twin});
  const auto choice = Chosen(stored, {.now = {.cluster_id = kSecond.cluster_id, .revision = 50}});
  EXPECT_EQ(choice->state.timeline, twin);
  ASSERT_TRUE(choice->state.history_break.has_value());
  EXPECT_EQ(catalog::JudgeBreak(*choice->state.history_break, kSecond.cluster_id,
                                catalog::RestoreMark(kSecond.cluster_id, kFirst)),
            "");
}

TEST(ChooseTimeline, JoinsTheTimelineThatAnotherKeeperBegan) {
  catalog::Inventory stored = BackedUpTo200();
  stored.timelines.push_back(kSecond);
  const HistoryEvidence evidence{.remembered = StateAt(kFirst, 200),
                                 .now = {.cluster_id = kSecond.cluster_id, .revision = 50}};
  const auto unjudged = Chosen(stored, evidence);
  EXPECT_EQ(unjudged->state.timeline, kSecond);
  ASSERT_TRUE(unjudged->state.history_break.has_value());
  EXPECT_THAT(unjudged->state.history_break->earlier, ElementsAre(kFirst));

  stored.objects.push_back(catalog::Full(1, 40, 200));
  stored.objects.back().timeline = kSecond;
  EXPECT_FALSE(Chosen(stored, evidence)->state.history_break.has_value());
}

TEST(ChooseTimeline, SettlesOnOneOfTwoNamesForOneHistory) {
  const catalog::Timeline twin{.cluster_id = kFirst.cluster_id, .number = 3};
  catalog::Inventory stored = BackedUpTo200();
  stored.timelines.push_back(twin);
  const auto choice = Chosen(stored, {.remembered = StateAt(kFirst, 200),
                                      .now = {.cluster_id = kFirst.cluster_id, .revision = 210}});
  EXPECT_EQ(choice->state.timeline, twin);
  EXPECT_FALSE(choice->state.history_break.has_value());
}

TEST(ChooseTimeline, AnotherNameForASuspectHistoryIsSuspectToo) {
  catalog::Inventory stored = BackedUpTo200();
  stored.objects.back().suspect = "it was wiped";
  stored.timelines.push_back({.cluster_id = kFirst.cluster_id, .number = 3});
  const auto choice = Chosen(stored, {.remembered = StateAt(kFirst, 200),
                                      .now = {.cluster_id = kFirst.cluster_id, .revision = 210}});
  ASSERT_TRUE(choice->state.history_break.has_value());
  EXPECT_THAT(choice->state.history_break->why, HasSubstr("continues the suspect timeline"));
}

TEST(ChooseTimeline, CarriesABreakThatNoSnapshotHasRecordedYet) {
  StateFile remembered = StateAt(kSecond, 5);
  remembered.history_break = {.why = "wiped", .earlier = {kFirst}};
  const auto choice =
      Chosen({}, {.remembered = remembered, .now = {.cluster_id = 9, .revision = 1}});
  ASSERT_TRUE(choice->state.history_break.has_value());
  EXPECT_EQ(choice->state.history_break->why, "wiped");
}

TEST(ChooseTimeline, BeginsNoTimelineOnTheWordOfASurvivor) {
  HistoryEvidence evidence{
      .now = {.cluster_id = kFirst.cluster_id, .revision = 199, .quorum = false}};
  EXPECT_THAT(Chosen(BackedUpTo200(), evidence), base::StatusIs(absl::StatusCode::kUnavailable));
  evidence.now.revision = 201;
  EXPECT_EQ(Chosen(BackedUpTo200(), evidence)->state.timeline, kFirst);
}

std::vector<catalog::Member> Voters(const std::vector<uint64_t>& ids) {
  std::vector<catalog::Member> members;
  for (const uint64_t id : ids) members.push_back({.id = id});
  return members;
}

constexpr catalog::Timeline kOfWipedMember{.cluster_id = kFirst.cluster_id, .number = 9};

// Members 1 to 3 at revision 200; then a keeper that reached only the wiped member 1 backed it up.
catalog::Inventory WithWipedMember() {
  catalog::Inventory stored = BackedUpTo200();
  stored.objects.back().members = Voters({1, 2, 3});
  catalog::Object& empty = stored.objects.emplace_back(catalog::Full(0, 1, 200));
  empty.timeline = kOfWipedMember;
  empty.members = Voters({1});
  empty.suspect = "the revision fell";
  stored.timelines.push_back(kOfWipedMember);
  return stored;
}

TEST(ChooseTimeline, TheRealMembersOutliveTheTimelineOfAWipedOne) {
  for (const auto& members : {Voters({2, 3}), Voters({1, 2, 3}), Voters({3, 4, 5})}) {
    for (const auto& remembered : std::vector<std::optional<StateFile>>{
             std::nullopt, StateAt(kFirst, 200), StateAt(kOfWipedMember, 1)}) {
      const auto choice =
          Chosen(WithWipedMember(),
                 {.remembered = remembered,
                  .now = {.cluster_id = kFirst.cluster_id, .revision = 210, .members = members}});
      EXPECT_EQ(choice->state.timeline, kFirst);
      EXPECT_THAT(choice->outlives, ElementsAre(kOfWipedMember.Name()));
      EXPECT_FALSE(choice->state.history_break.has_value());
    }
  }
}

TEST(ChooseTimeline, TheRealMembersOutliveAWipedOneAfterTheStoresWereEmptied) {
  catalog::Inventory stored = BackedUpTo200();
  stored.objects.back().members = Voters({1, 2, 3});
  const auto wiped = Chosen(
      stored, {.now = {.cluster_id = kFirst.cluster_id, .revision = 1, .members = Voters({1})}});
  EXPECT_EQ(ExpectedMarks({}, wiped->state).accepted.members, Voters({1, 2, 3}));

  const auto back = Chosen(
      {},
      {.remembered = wiped->state,
       .now = {.cluster_id = kFirst.cluster_id, .revision = 210, .members = Voters({1, 2, 3})}});
  EXPECT_EQ(back->state.timeline, kFirst);
  EXPECT_THAT(back->outlives, ElementsAre(wiped->state.timeline.Name()));
  EXPECT_FALSE(back->state.history_break.has_value());
  EXPECT_FALSE(back->state.left.has_value());
}

TEST(ChooseTimeline, AnotherNameKeepsAnAlarmThatTheStoresHaveLost) {
  StateFile remembered = StateAt(kOfWipedMember, 5);
  remembered.alarm = {.snapshot = "lost", .revision = 5, .why = "the revision fell"};
  catalog::Inventory stored = BackedUpTo200();
  stored.timelines.insert(stored.timelines.begin(), kOfWipedMember);
  const auto choice = Chosen(stored, {.remembered = remembered,
                                      .now = {.cluster_id = kFirst.cluster_id, .revision = 210}});
  EXPECT_EQ(choice->state.timeline, kFirst);
  EXPECT_TRUE(choice->state.alarm.has_value());
}

TEST(ChooseTimeline, AWipedMemberThatOutgrewTheClusterStaysOnItsOwnTimeline) {
  const auto choice =
      Chosen(WithWipedMember(),
             {.now = {.cluster_id = kFirst.cluster_id, .revision = 900, .members = Voters({1})}});
  EXPECT_EQ(choice->state.timeline, kOfWipedMember);
  EXPECT_TRUE(choice->outlives.empty());
}

TEST(ChooseTimeline, AMemberThatWasRemovedCannotContinueTheHistory) {
  catalog::Inventory stored = BackedUpTo200();
  stored.objects.back().members = Voters({1, 2, 3});
  stored.objects.push_back(catalog::Full(1, 200, 110));
  stored.objects.back().members = Voters({2, 3});
  stored.objects.back().raft_index = 1;
  const auto choice = Chosen(
      stored, {.now = {.cluster_id = kFirst.cluster_id, .revision = 900, .members = Voters({1})}});
  ASSERT_TRUE(choice->state.history_break.has_value());
  EXPECT_THAT(choice->state.history_break->why, HasSubstr("member 1 had left"));
}

TEST(ChooseTimeline, ProductionOutlivesACopyAndTheCopyCannotTakeItsPlaceBack) {
  catalog::Inventory stored = BackedUpTo200();
  stored.objects.push_back(catalog::Full(1, 1000, 200));
  stored.objects.back().timeline = kSecond;
  stored.timelines.push_back(kSecond);
  HistoryEvidence production{.now = {.cluster_id = kFirst.cluster_id, .revision = 210}};
  EXPECT_THAT(Chosen(stored, production)->outlives, ElementsAre(kSecond.Name()));

  // Not a survivor of the old cluster, nor a keeper that had followed the restore.
  production.now.quorum = false;
  EXPECT_FALSE(Chosen(stored, production).ok());
  production.now.quorum = true;
  production.remembered = StateAt(kSecond, 1000);
  EXPECT_TRUE(Chosen(stored, production)->state.history_break.has_value());

  stored.objects.front().outlives = {kSecond.Name()};
  catalog::PutOutlivedTimelinesFirst(&stored);
  ASSERT_THAT(stored.timelines, ElementsAre(kSecond, kFirst));
  const auto copy = Chosen(stored, {.now = {.cluster_id = kSecond.cluster_id, .revision = 1001}});
  ASSERT_TRUE(copy->state.history_break.has_value());
  EXPECT_THAT(catalog::JudgeBreak(*copy->state.history_break, kSecond.cluster_id,
                                  catalog::RestoreMark(kSecond.cluster_id, kFirst)),
              HasSubstr("went on beside it"));
}

TEST(ChooseTimeline, AnEndedTimelineGoesOnAsASuspectOneUntilAPersonChooses) {
  catalog::Inventory stored = BackedUpTo200();
  const auto add = [&](const catalog::Timeline& timeline, int64_t revision, const char* suspect) {
    stored.objects.push_back(catalog::Full(1, revision, 200));
    stored.objects.back().timeline = timeline;
    stored.objects.back().suspect = suspect;
    stored.timelines.push_back(timeline);
  };
  add(kSecond, 1000, "");
  const auto stale = Chosen(stored, {.remembered = StateAt(kFirst, 200),
                                     .now = {.cluster_id = kFirst.cluster_id, .revision = 210},
                                     .ended = {kFirst}});
  EXPECT_EQ(stale->follows, kSecond);
  EXPECT_THAT(stale->state.history_break.value_or(catalog::Break()).why, HasSubstr("left behind"));

  add(stale->state.timeline, 210, "it broke");
  HistoryEvidence recovered{.now = {.cluster_id = kSecond.cluster_id, .revision = 1001},
                            .ended = {kFirst}};
  EXPECT_EQ(Chosen(stored, recovered)->state.timeline, kSecond);
  EXPECT_THAT(Chosen(stored, recovered)->outlives, ElementsAre());
  recovered.ended.insert(stale->state.timeline);
  EXPECT_THAT(Chosen(stored, recovered)->outlives, ElementsAre(stale->state.timeline.Name()));
}

TEST(ExpectedMarks, AreThoseOfTheLastAcceptedTimelineAndOfTheNewest) {
  catalog::Inventory stored = WithWipedMember();
  EXPECT_EQ(ExpectedMarks(stored, std::nullopt).accepted.members, Voters({1, 2, 3}));
  EXPECT_EQ(ExpectedMarks(stored, std::nullopt).followed.members, Voters({1}));
  EXPECT_EQ(ExpectedMarks(stored, StateAt(kOfWipedMember, 1)).accepted.revision, 200);
  stored.objects.back().suspect.clear();
  EXPECT_EQ(ExpectedMarks(stored, std::nullopt).accepted.members, Voters({1}));
}

}  // namespace
}  // namespace agent
