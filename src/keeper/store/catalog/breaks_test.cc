#include "catalog/breaks.h"

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/reach.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

Inventory AfterAccepting(Inventory inventory) {
  for (const Acceptance& one : Accept(inventory, FindAlarm(inventory).value())) {
    for (Object& object : inventory.objects) {
      if (&object == one.snapshot) object.suspect = one.suspect;
    }
  }
  return inventory;
}

TEST(Accept, TrustsASnapshotThatLostKeys) {
  const Inventory inventory = AfterAccepting(Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))}));
  EXPECT_EQ(inventory.objects[1].suspect, "");
}

TEST(Accept, EndsTheAlarmOfADisputeButTrustsNeitherSide) {
  Inventory inventory = Of({Full(1, 5, 50), Full(6, 10, 100), Full(6, 20, 200), Full(6, 30, 300)});
  for (Object& object : inventory.objects) object.proofs.clear();
  inventory.objects[2].suspect = "revision 8 is not what " + inventory.objects[1].name + " has";
  inventory = AfterAccepting(inventory);

  EXPECT_FALSE(FindAlarm(inventory).has_value());
  EXPECT_EQ(inventory.objects[0].suspect, "");
  for (const size_t i : {1U, 2U, 3U}) EXPECT_TRUE(IsDistrusted(inventory.objects[i])) << i;
  EXPECT_EQ(WhySuspect(inventory, kFirst, 5), "");
  EXPECT_THAT(WhySuspect(inventory, kFirst, 30), HasSubstr("members disagreed"));
  inventory.objects.push_back(Full(6, 40, 400));
  EXPECT_EQ(WhySuspect(inventory, kFirst, 30), "");
}

TEST(Accept, DistrustsWhatOnlyTheDisputedMemberVouchesFor) {
  const auto from = [](uint64_t member, Object snapshot) {
    snapshot.member_id = member;
    return snapshot;
  };
  Inventory inventory =
      Of({from(0xb, Snapshot("before", 9, 10)), from(0xb, Snapshot("alike", 10, 20)),
          from(0xc, Snapshot("third", 11, 30)), from(0xb, Proven(Snapshot("proven", 12, 40))),
          Snapshot("unknown", 13, 50), from(0xb, Snapshot("named", 14, 60)),
          from(0xa, Snapshot("own", 15, 70))});
  const auto distrusted = [&](const std::string& why) {
    inventory.objects.back().suspect = why;
    std::string names;
    for (const Acceptance& one : Accept(inventory, FindAlarm(inventory).value()))
      names += one.snapshot->name + " ";
    return names;
  };
  const std::string members = " (members a and b disagree: compare)";
  EXPECT_EQ(distrusted("revision 10 is not what named has"), "named own ");
  EXPECT_EQ(distrusted("revision 10 is not what the archive has" + members), "own ");
  EXPECT_EQ(distrusted("HashKV at revision 14 is 1, and c in named" + members),
            "before alike named own ");
  EXPECT_EQ(distrusted("revision 10 is not what named has" + members), "alike named own ");
  EXPECT_THAT(WhySuspect(inventory, kFirst, 10), HasSubstr("disagree")) << "before it is accepted";
  EXPECT_FALSE(Suspects(inventory).MayBeWrong(OnTimeline(kSecond, inventory.objects[1])));
}

TEST(IsUnaccepted, HoldsHoweverManySnapshotsFollowTheBreak) {
  const Inventory broken = Of({Doubted(Full(1, 10, 100)), Full(1, 10, 50), Full(1, 20, 200)});
  EXPECT_TRUE(IsUnaccepted(broken, kFirst));
  EXPECT_FALSE(IsUnaccepted(AfterAccepting(broken), kFirst));
  EXPECT_FALSE(IsUnaccepted(Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))}), kFirst));
}

TEST(FindAlarm, IsSilentWithoutBackupsAndWithGoodOnes) {
  EXPECT_FALSE(FindAlarm({}).has_value());
  EXPECT_FALSE(FindAlarm(Of({})).has_value());
  EXPECT_FALSE(FindAlarm(Of({Full(1, 10, 100), Full(1, 20, 200)})).has_value());
}

TEST(FindAlarm, OutlastsFurtherSnapshotsAndNamesTheSnapshotBefore) {
  const Inventory inventory = Of(
      {Full(1, 30, 300), Full(1, 10, 100), Segment(11, 20, 101, 200), Doubted(Full(1, 20, 200))});
  const std::optional<Alarm> alarm = FindAlarm(inventory);
  ASSERT_TRUE(alarm.has_value());
  EXPECT_THAT(alarm->why, HasSubstr("revision 20 is suspect: keys are gone"));
  EXPECT_EQ(alarm->last_good->revision, 10);
  EXPECT_THAT(Suspects(inventory).Why(inventory.objects[0]), HasSubstr("follows"));
  EXPECT_EQ(Suspects(inventory).Why(inventory.objects[1]), "");
  EXPECT_EQ(WhySuspect(inventory, kFirst, 10), "");
  EXPECT_NE(WhySuspect(inventory, kFirst, 11), "");
}

TEST(FindAlarm, PassesOverADamagedSnapshotForTheLastGoodPoint) {
  Inventory inventory = Of({Full(1, 5, 50), Full(1, 10, 100), Doubted(Full(1, 20, 200))});
  inventory.objects[1].stores.clear();
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 5);
}

TEST(FindAlarm, GoesBackOverSeveralWipesToTheEndOfTheGoodTimeline) {
  const Timeline third{.cluster_id = 7, .number = 1};
  Inventory inventory = Of(
      {Full(1, 10, 100), Segment(11, 15, 101, 150), OnTimeline(kSecond, Doubted(Full(1, 2, 200))),
       OnTimeline(kSecond, Full(1, 3, 250)), OnTimeline(third, Doubted(Full(1, 1, 300)))});
  inventory.timelines = {kFirst, kSecond, third};
  const GoodPoint good = *FindAlarm(inventory)->last_good;
  EXPECT_EQ(good.timeline, kFirst);
  EXPECT_EQ(good.revision, 15);
}

TEST(FindAlarm, SaysIfTheLastGoodPointIsOneSideOfTheDispute) {
  Inventory inventory = Of({Full(1, 10, 100), Full(1, 20, 200)});
  inventory.objects.back().suspect = "revision 2 is not what full-10-100 has";
  EXPECT_THAT(FindAlarm(inventory)->why, HasSubstr("may be the wrong one"));
  inventory.objects.back().suspect = "revision 12 is not what the archive has";
  EXPECT_THAT(FindAlarm(inventory)->why, testing::Not(HasSubstr("may be the wrong one")));
}

TEST(FindAlarm, FollowsTheArchiveWhereOnlyOneMembersSnapshotIsInDoubt) {
  Inventory inventory = Of({Full(1, 10, 100), Segment(11, 25, 101, 250), Full(1, 20, 200)});
  inventory.objects.back().suspect = "revision 2 is not what full-10-100 has";
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 25);
  inventory.objects.back().suspect = "revision 12 is not what the archive has";
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 10);
}

TEST(Suspects, AfterADisputeOnlyAProvenOneIsPreferredForARestore) {
  Inventory inventory = Of({Named(Full(5, 10, 100), "sound"), Segment(11, 25, 101, 250),
                            Named(Full(1, 22, 220), "follower"), Full(1, 20, 200)});
  const auto base_of = [&](int64_t revision) {
    return std::get<RestorePoint>(Find(inventory, revision).value()).base->name;
  };
  inventory.objects.back().suspect = "revision 2 is not what sound has";
  EXPECT_EQ(base_of(25), "sound");
  const Parts parts = PartsOf(inventory, inventory.objects[0].timeline);
  EXPECT_EQ(ChooseBase(parts, Archived(parts.segments), 25)->name, "sound") << "as retention asks";
  EXPECT_EQ(FindWindows(inventory).back().windows.back().suspect_fulls, 2u);
  EXPECT_EQ(base_of(3), "follower") << "no sound one has it";
  inventory.objects.back().suspect = "keys are gone";
  EXPECT_EQ(base_of(25), "follower") << "no value is in doubt";
  inventory.objects.back().suspect = "revision 2 is not what sound has";
  inventory.objects[2] = Proven(inventory.objects[2]);
  EXPECT_EQ(base_of(25), "follower");
}

TEST(FindAlarm, NeverNamesAnEmptyDatabaseAsTheLastGoodPoint) {
  Inventory inventory = Of({Full(0, 1, 100), Doubted(Full(0, 56, 200))});
  EXPECT_FALSE(FindAlarm(inventory)->last_good.has_value());

  inventory = Of({Full(1, 10, 50), OnTimeline(kSecond, Full(0, 1, 100)),
                  OnTimeline(kSecond, Doubted(Full(0, 56, 200)))});
  inventory.timelines = {kFirst, kSecond};
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 10);
}

TEST(FindAlarm, StandsUntilANewTimelineHasItsFirstSnapshot) {
  Inventory inventory = Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))});
  inventory.timelines.push_back(kSecond);
  EXPECT_THAT(FindAlarm(inventory)->why, HasSubstr("no snapshot yet"));
  inventory.objects.push_back(OnTimeline(kSecond, Full(1, 10, 300)));
  EXPECT_FALSE(FindAlarm(inventory).has_value());
}

TEST(JudgeBreak, AcceptsOnlyAnUnusedMarkForThisCluster) {
  constexpr uint64_t kNewId = 0x77;
  const Break once{.why = "the id changed", .earlier = {kFirst, kSecond}};
  EXPECT_THAT(JudgeBreak(once, kNewId, ""), HasSubstr("the id changed"));
  EXPECT_EQ(JudgeBreak(once, kNewId, RestoreMark(kNewId, kSecond)), "");
  EXPECT_EQ(JudgeBreak(once, kNewId, RestoreMark(kNewId, kFirst)), "");
  EXPECT_NE(JudgeBreak(once, kNewId, RestoreMark(0x78, kSecond)), "");
  EXPECT_NE(JudgeBreak(once, kNewId, RestoreMark(kNewId, {.cluster_id = 1})), "");

  // A restore with the old token keeps the id.
  EXPECT_EQ(JudgeBreak(once, kSecond.cluster_id, RestoreMark(kSecond.cluster_id, kSecond)), "");
  // The restored cluster, rolled back from a copy of its disk.
  EXPECT_NE(JudgeBreak(once, kSecond.cluster_id, RestoreMark(kSecond.cluster_id, kFirst)), "");
}

Object Disputing(const std::string& other, const Object& snapshot) {
  return Doubted(snapshot, "revision 2 is not what " + other + " has");
}

TEST(FindAlarm, ListsTheUnacceptedSuspectsOfTheCurrentTimelineOldestFirst) {
  const Inventory inventory =
      Of({Doubted(Snapshot("c", 30, 310)), Doubted(Snapshot("b", 30, 300)),
          Doubted(Snapshot("a", 20, 400)), Full(1, 10, 100), Distrusted(Full(1, 5, 50)),
          Distrusted(Full(1, 15, 150)), Pruned(Doubted(Full(1, 6, 60))),
          OnTimeline(kSecond, Doubted(Full(1, 7, 70))), Full(1, 25, 250)});
  const Alarm alarm = FindAlarm(inventory).value();
  EXPECT_EQ(NamesOf(alarm.suspects), "a b c");
  EXPECT_THAT(alarm.why, HasSubstr("revision 20 is suspect"));
  EXPECT_EQ(alarm.last_good.value().revision, 10);
  EXPECT_EQ(alarm.last_good.value().time, At(100));
}

TEST(FindAlarm, TakesTheLastGoodPointFromTheLatestTimelineThatHasOne) {
  const Inventory inventory = WithTimelines({Full(1, 10, 100), OnTimeline(kSecond, Full(1, 2, 200)),
                                             OnTimeline(kThird, Doubted(Full(1, 5, 300)))});
  const GoodPoint good = FindAlarm(inventory).value().last_good.value();
  EXPECT_EQ(good.timeline, kSecond);
  EXPECT_EQ(good.revision, 2);
  EXPECT_EQ(good.time, At(200));
}

TEST(FindAlarm, DatesTheLastGoodPointByTheArchiveOnlyWhereThatReachesFurther) {
  for (const std::string_view why : {kCorruptAlarm, kSalvaged}) {
    Inventory inventory =
        Of({Segment(5, 10, 50, 60), Full(1, 10, 100), Doubted(Full(1, 20, 200), why)});
    EXPECT_EQ(FindAlarm(inventory).value().last_good.value().time, At(100));
    inventory.objects.push_back(Segment(11, 15, 110, 150));
    EXPECT_EQ(FindAlarm(inventory).value().last_good.value().time, At(150));
  }
}

TEST(Suspects, OnlySnapshotsOfItsTimelineFollowASuspectOne) {
  Inventory inventory = WithTimelines(
      {Doubted(Full(1, 25, 250)), Doubted(Full(1, 20, 200)), OnTimeline(kSecond, Full(1, 2, 400))});
  inventory.objects.push_back(Doubted(Segment(1, 5, 10, 50)));
  inventory.objects.emplace_back(Doubted(Full(1, 10, 100))).pruned = true;
  const Suspects suspects(inventory);
  const Object later = Full(1, 30, 300);
  EXPECT_THAT(suspects.Why(later), HasSubstr("at revision 20: keys are gone"));
  EXPECT_THAT(suspects.Why(Full(1, 20, 200)), HasSubstr("follows"));
  EXPECT_EQ(suspects.Why(Full(1, 20, 199)), "");
  EXPECT_EQ(suspects.Why(Segment(21, 30, 210, 300)), "");
  EXPECT_EQ(suspects.Why(OnTimeline(kSecond, later)), "");
  EXPECT_EQ(suspects.Why(Doubted(later)), "keys are gone");
}

TEST(WhySuspect, NoRevisionIsGoodWithoutAGoodSnapshot) {
  EXPECT_THAT(WhySuspect(Of({Doubted(Full(1, 20, 200))}), kFirst, 1), HasSubstr("revision 20"));
}

TEST(WhySuspect, ARevisionIsSuspectWhoseBaseIsDisputedUnderAnyOfItsNames) {
  Object base = Snapshot("rewrapped", 10, 100);
  base.former_names = {"original"};
  for (const char* name : {"rewrapped", "original"}) {
    const Inventory inventory = Of({Full(5, 5, 50), base, Disputing(name, Full(20, 20, 200))});
    EXPECT_THAT(WhySuspect(inventory, kFirst, 10), HasSubstr("revision 20 is suspect")) << name;
    EXPECT_EQ(WhySuspect(inventory, kFirst, 5), "");
    EXPECT_EQ(WhySuspect(inventory, kFirst, 7), "") << "it has no base";
  }
}

TEST(Suspects, MayBeWrongIfMarkedOrDisputedOrAfterAnUnacceptedOne) {
  const auto in_doubt = [](const std::vector<Object>& objects) {
    const Inventory inventory = Of(objects);
    std::string names;
    for (const Object& one : objects) names += Suspects(inventory).MayBeWrong(one) ? one.name : "";
    return names;
  };
  const Object a = Snapshot("a", 1, 10), b = Snapshot("b", 2, 20), c = Snapshot("c", 3, 30);
  EXPECT_EQ(in_doubt({a, Distrusted(b), c}), "b");
  EXPECT_EQ(in_doubt({a, Damaged(Doubted(b)), c}), "bc");
  EXPECT_EQ(in_doubt({a, b, Disputing("a", c)}), "ac");
}

TEST(Suspects, ServeAReaderWithFewerStoresOnlyInPlaceOfEachOther) {
  const Inventory inventory = Of({Full(1, 10, 100), Doubted(Full(1, 20, 200)), Full(1, 30, 300)});
  const Parts last{.fulls = {&inventory.objects[2]}};
  RestorePoint point{.timeline = kFirst, .revision = 10};
  point.base = &inventory.objects[0];
  EXPECT_FALSE(Replan(inventory, last, point).has_value());
  point.base = &inventory.objects[1];
  EXPECT_EQ(Replan(inventory, last, point).value().base, last.fulls[0]);
}

// Only the object named "stays" does.
std::string EvidenceIn(const std::vector<Object>& objects) {
  return NamesOf(EvidenceAgainst(Of(objects), kFirst,
                                 [](const Object& object) { return object.name == "stays"; }));
}

TEST(EvidenceAgainst, IsTheFirstSuspectWhileAnythingThatItTaintsStays) {
  const Object good = Full(1, 10, 100), first = Doubted(Snapshot("first", 20, 200)),
               later = Full(1, 30, 300);
  const auto beside = [&](const Object& object) {
    return EvidenceIn({good, first, Doubted(Full(1, 25, 250)), Named(object, "stays")});
  };
  EXPECT_EQ(beside(later), "first");
  EXPECT_EQ(beside(Full(1, 15, 150)), "");
  EXPECT_EQ(beside(Pruned(later)), "");
  EXPECT_EQ(beside(OnTimeline(kSecond, later)), "");
  EXPECT_EQ(beside(OfKind(Kind::kDrill, later)), "");
  EXPECT_EQ(beside(Segment(5, 11, 50, 110)), "first");
  EXPECT_EQ(beside(Segment(5, 10, 50, 100)), "");
  EXPECT_EQ(EvidenceIn({first, Named(Segment(5, 10, 50, 100), "stays")}), "first");
  EXPECT_EQ(EvidenceIn({good, Named(later, "stays")}), "");
}

TEST(EvidenceAgainst, IncludesWhatDisputesAnUnmarkedSnapshotThatStays) {
  const Object stays = Snapshot("stays", 10, 100), accuser = Snapshot("accuser", 20, 200);
  EXPECT_EQ(EvidenceIn({stays, Disputing("stays", accuser)}), "accuser");
  EXPECT_EQ(EvidenceIn({Distrusted(stays), Disputing("stays", accuser)}), "");
  EXPECT_EQ(EvidenceIn({stays, Snapshot("goes", 15, 150), Disputing("goes", accuser)}), "");
}

TEST(Accept, ChangesNothingWhileANewTimelineHasNoSnapshot) {
  Inventory inventory = Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))});
  inventory.timelines.push_back(kSecond);
  EXPECT_TRUE(Accept(inventory, FindAlarm(inventory).value()).empty());
}

TEST(Accept, NamesOnlyTheSnapshotsThatChange) {
  const Inventory inventory =
      Of({Distrusted(Full(1, 1, 10)), Doubted(Snapshot("lost keys", 2, 20)), Full(1, 3, 30),
          Doubted(Snapshot("corrupt", 4, 40), kCorruptAlarm), Proven(Full(1, 5, 50)),
          Snapshot("unproven", 6, 60), Disputing("the archive", Snapshot("differs", 7, 70))});
  std::vector<std::string> changes;
  for (const Acceptance& one : Accept(inventory, FindAlarm(inventory).value())) {
    changes.push_back(one.snapshot->name + ": " + one.suspect);
  }
  const std::string distrusted(kDistrusted), corrupt(kCorruptAlarm);
  EXPECT_THAT(changes, ElementsAre("lost keys: ", "corrupt: " + distrusted + corrupt,
                                   "unproven: " + distrusted + corrupt,
                                   "differs: " + distrusted + inventory.objects.back().suspect));
}

TEST(IsUnaccepted, ADisputeIsNoBreakButVouchesOnlyOnceAccepted) {
  const Object disputed = Disputing("the archive", Full(1, 10, 100));
  EXPECT_TRUE(IsUnaccepted(Of({}), kFirst));
  EXPECT_TRUE(IsUnaccepted(Of({disputed}), kFirst));
  EXPECT_FALSE(IsUnaccepted(Of({disputed, Full(1, 20, 200)}), kFirst));
  EXPECT_FALSE(IsUnaccepted(AfterAccepting(Of({disputed})), kFirst));
}

Object Outliving(const Timeline& own, const Timeline& other) {
  Object snapshot = OnTimeline(own, Full(1, 10, 100));
  snapshot.outlives = {other.Name()};
  return snapshot;
}

TEST(OutlivedTimelines, AreThoseThatAnyOwnSnapshotNames) {
  const Inventory inventory =
      Of({Outliving(kFirst, kSecond), Outliving(kFirst, kThird), Outliving(kSecond, kFirst)});
  EXPECT_EQ(OutlivedBy(inventory, kFirst), (std::set{kSecond.Name(), kThird.Name()}));
  EXPECT_TRUE(OutlivedBy(inventory, kThird).empty());
}

TEST(OutlivedTimelines, MoveBeforeTheOneThatOutlivedThem) {
  const auto order = [](const std::vector<Object>& objects) {
    Inventory inventory = Of(objects);
    inventory.timelines = {kFirst, kSecond, kThird};
    PutOutlivedTimelinesFirst(&inventory);
    return inventory.timelines;
  };
  EXPECT_THAT(order({}), ElementsAre(kFirst, kSecond, kThird));
  EXPECT_THAT(order({Outliving(kFirst, kSecond)}), ElementsAre(kSecond, kFirst, kThird));
  EXPECT_THAT(order({Outliving(kSecond, kThird)}), ElementsAre(kFirst, kThird, kSecond));
  EXPECT_THAT(order({Outliving(kFirst, kSecond), Outliving(kSecond, kFirst)}),
              ElementsAre(kSecond, kFirst, kThird));
  Inventory empty;
  PutOutlivedTimelinesFirst(&empty);
  EXPECT_TRUE(empty.timelines.empty());
}

TEST(NewestSnapshot, MayBeDamagedButNotPrunedOrExcepted) {
  const Inventory inventory = Of({Damaged(Snapshot("b", 20, 200)), Snapshot("a", 10, 100),
                                  Pruned(Full(1, 30, 300)), Segment(21, 40, 210, 400)});
  EXPECT_EQ(NewestSnapshot(inventory, kFirst), &inventory.objects[0]);
  EXPECT_EQ(NewestSnapshot(inventory, kFirst, {"b"}), &inventory.objects[1]);
  EXPECT_EQ(NewestSnapshot(inventory, kFirst, {"a", "b"}), nullptr);
  EXPECT_EQ(NewestSnapshot(inventory, kSecond), nullptr);
}

}  // namespace
}  // namespace catalog
