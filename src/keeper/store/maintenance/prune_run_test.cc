// How Prune carries out a given plan: what it reads back, records and deletes.
#include <algorithm>
#include <deque>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "ledger/names.h"
#include "maintenance/prune.h"
#include "maintenance/prune_for_test.h"

namespace maintenance {
namespace {

class PruningRunTest : public PruningWorld {
 protected:
  using Going = std::vector<const catalog::Object*>;

  // These go with what they hold, and all others stay.
  catalog::RetentionPlan PlanOf(const Going& going) {
    catalog::RetentionPlan plan;
    for (const catalog::Object* one : going) {
      plan.deletions.push_back({one->name, {one}, {one->name}, one->stored_bytes, "old"});
    }
    for (const catalog::Object& one : known().inventory.objects) {
      const auto outer =
          std::ranges::find(plan.deletions, *one.container, &catalog::Deletion::name);
      if (outer != plan.deletions.end()) {
        outer->objects.push_back(&one);
        if (one.held.empty()) outer->names.push_back(one.name);
      } else if (!one.pruned && std::ranges::count(going, &one) == 0) {
        plan.keeps.push_back({&one, "needed"});
      }
    }
    return plan;
  }
  absl::StatusOr<PruneResult> TryPrune(const Going& going) {
    noted_.clear();
    return Prune(*repository_, PlanOf(going),
                 [&](const catalog::Timeline&, const std::vector<ledger::Fact>& facts) {
                   return Record(facts);
                 });
  }
  PruneResult Pruned(const Going& going) {
    const absl::StatusOr<PruneResult> result = TryPrune(going);
    EXPECT_OK(result);
    return result.value_or(PruneResult());
  }
  void ExpectWithheld(const Going& going, const std::string& why) {
    const PruneResult result = Pruned(going);
    EXPECT_THAT(result.withheld, testing::HasSubstr(why));
    EXPECT_EQ(result.objects, 0u);
    EXPECT_EQ(b_->deleted, Names());
  }
  static Names Refusing(const PruneResult& result) {
    Names names;
    for (const auto& [store, why] : result.refused) {
      EXPECT_FALSE(why.ok());
      names.push_back(store);
    }
    return names;
  }

  // Both stores have it only inside the roll-up.
  catalog::Object& AddInto(const catalog::Object& roll_up, Kind kind, int64_t revision,
                           uint64_t offset = 0) {
    catalog::Object& part = Add(kind, revision);
    part.container = roll_up.name;
    part.held["a"] = part.held["b"] = {roll_up.name, offset};
    for (const auto& store : {a_, b_}) {
      store->Lose(part.name);
      if (kind == Kind::kSegment) store->Lose(ledger::ManifestName(part.name));
    }
    return part;
  }
  // Pins are read from the stores, so their tests need a real log.
  void LogThreeSnapshots() {
    for (revision_ = 1; revision_ <= 3; ++revision_) ASSERT_OK(Snapshot());
    ASSERT_OK(repository_->Reload());
  }

  Names noted_;  // the name of each pruned object, or "<name> damaged in <store>"
  std::deque<absl::Status> log_errors_;  // for the next attempts to record
  const absl::Status disk_full_ = absl::ResourceExhaustedError("full");
  const absl::Status down_ = absl::UnavailableError("down");

 private:
  absl::Status Record(const std::vector<ledger::Fact>& facts) {
    if (!log_errors_.empty()) {
      absl::Status error = log_errors_.front();
      log_errors_.pop_front();
      return error;
    }
    for (const ledger::Fact& fact : facts) {
      const auto* damage = std::get_if<ledger::Damaged>(&fact);
      noted_.push_back(damage != nullptr ? damage->name + " damaged in " + damage->store
                                         : std::get<ledger::Pruned>(fact).name);
    }
    return absl::OkStatus();
  }
};

TEST_F(PruningRunTest, DeletesFromEveryStoreAfterReadingTheReplacementOnce) {
  const auto &first = Add(Kind::kFull, 1), &second = Add(Kind::kSegment, 2);
  const auto& newest = Add(Kind::kFull, 3);
  const PruneResult result = Pruned({&first, &second});
  EXPECT_EQ(result.objects, 2u);
  EXPECT_EQ(result.bytes, 2 * kObjectBytes);
  EXPECT_EQ(result.leftovers, 0u);
  EXPECT_EQ(result.deleted, (std::set{first.name, second.name}));
  EXPECT_EQ(result.withheld, "");
  EXPECT_EQ(Refusing(result), Names());
  EXPECT_EQ(noted_, (Names{first.name, second.name}));
  for (const auto& store : {a_, b_}) {
    EXPECT_EQ(store->deleted, WithManifests({first.name, second.name}));
    EXPECT_EQ(store->Count("Get " + newest.name), 1);
  }
}

TEST_F(PruningRunTest, DoesNotReloadTheCatalogWhenNothingGoes) {
  Add(Kind::kFull, 2);
  Pruned({});
  EXPECT_EQ(a_->Count("List"), 0);
  Add(Kind::kFull, 1, {}).pruned = true;
  Pruned({});
  EXPECT_EQ(a_->Count("List"), 1) << "the search for leftovers";
  EXPECT_EQ(a_->Count("Get"), 0);
}

TEST_F(PruningRunTest, ARepositoryWithoutStoresHasNothingToDelete) {
  repository_.emplace(repository::Repository::Of(env(), config_, cluster()));
  EXPECT_EQ(Pruned({}).objects, 0u);
}

TEST_F(PruningRunTest, ARollUpGoesWithItsPartsAndSidecarsFirst) {
  for (const bool has_manifest : {false, true}) {
    Reset();
    auto& roll_up = Add(Kind::kRollUp, 5);
    roll_up.has_manifest = has_manifest;
    const auto& held = AddInto(roll_up, Kind::kSegment, 1);
    AddInto(roll_up, Kind::kSegment, 2).segments = 2;
    const auto& inner = AddInto(roll_up, Kind::kRollUp, 4);
    auto& apart = Add(Kind::kSegment, 5);
    apart.container = roll_up.name;
    Add(Kind::kFull, 6);

    EXPECT_EQ(Pruned({&roll_up}).objects, 1u);
    EXPECT_EQ(a_->deleted,
              (Names{ledger::ManifestName(roll_up.name), ledger::IndexName(roll_up.name),
                     ledger::ManifestName(inner.name), ledger::IndexName(inner.name),
                     ledger::ManifestName(apart.name), roll_up.name, apart.name}));
    EXPECT_EQ(a_->Count("Delete " + place_.Folder()), 7) << "no request for what it holds";
    EXPECT_EQ(noted_, (has_manifest ? Names{roll_up.name, held.name, inner.name, apart.name}
                                    : Names{roll_up.name, inner.name}));
  }
}

// --- replacements ---

TEST_F(PruningRunTest, OnlyDrillsAndLostObjectsGoWithoutAReplacement) {
  const auto &first = Add(Kind::kFull, 1), &second = Add(Kind::kFull, 2);
  ExpectWithheld({&first, &second}, "nothing intact replaces " + first.name + "; run `copy`");

  auto &drill = Add(Kind::kDrill, 3), &lost = Add(Kind::kFull, 4);
  std::swap(lost.stores, lost.damaged);
  Pruned({&first, &second, &drill, &lost});
  EXPECT_EQ(b_->deleted, WithManifests({drill.name, lost.name}));
}

TEST_F(PruningRunTest, ADamagedReplacementIsRecordedOnceAndKeepsEveryCopy) {
  const auto &first = Add(Kind::kFull, 1), &second = Add(Kind::kFull, 2);
  const auto& newest = Add(Kind::kFull, 3);
  Corrupt(*b_, newest);
  ExpectWithheld({&first, &second}, newest.name + " in store b, which replaces " + first.name);
  EXPECT_EQ(a_->deleted, Names());
  EXPECT_EQ(noted_, Names{newest.name + " damaged in b"});

  log_errors_ = {disk_full_};
  EXPECT_EQ(TryPrune({&first, &second}).status(), disk_full_);
}

TEST_F(PruningRunTest, AReplacementThatIsNotCopiedYetOrUnreadableIsNoDamage) {
  const auto &old = Add(Kind::kFull, 1), &newest = Add(Kind::kFull, 2, {"a"});
  ExpectWithheld({&old}, "in store b");
  EXPECT_EQ(noted_, Names());
  a_->Deny("Get " + newest.name);
  ExpectWithheld({&old}, "in store a");
  EXPECT_EQ(noted_, Names());
}

TEST_F(PruningRunTest, AStoreNeedsTheReplacementIfItHasACopyThatNoLogStates) {
  auto& old = Add(Kind::kFull, 1);
  old.stores = {"a"};
  Add(Kind::kFull, 2, {"a"});
  ExpectWithheld({&old}, "in store b");
  EXPECT_EQ(b_->Count("Get " + old.name), 0) << "its size is enough";
  b_->Lose(old.name);
  EXPECT_EQ(Pruned({&old}).objects, 1u);
}

TEST_F(PruningRunTest, AnotherKeepersStoreIsNotWaitedFor) {
  auto& old = Add(Kind::kFull, 1);
  old.stores.insert("elsewhere");
  Add(Kind::kFull, 2);
  Pruned({&old});
  EXPECT_EQ(a_->deleted, WithManifests({old.name}));
}

TEST_F(PruningRunTest, AThinnedSnapshotNeedsOnlyItsOwnSegmentsOfARollUp) {
  Add(Kind::kFull, 1);
  const auto& roll_up = Add(Kind::kRollUp, 4, {"a", "b"}, 3 * kObjectBytes);
  AddInto(roll_up, Kind::kSegment, 2);
  const auto& needed = AddInto(roll_up, Kind::kSegment, 3, kObjectBytes);
  AddInto(roll_up, Kind::kSegment, 4, 2 * kObjectBytes);
  const auto& thinned = Add(Kind::kFull, 3);
  Add(Kind::kFull, 5);
  const auto damage_at = [&](size_t offset) {
    b_->Set(roll_up.name, std::string(roll_up.stored_bytes, 'x').replace(offset, 1, "?"));
  };

  damage_at(2 * kObjectBytes - 1);
  ExpectWithheld({&thinned}, needed.name + " in store b");
  EXPECT_EQ(noted_, Names{needed.name + " damaged in b"});
  EXPECT_EQ(a_->Count("Get " + roll_up.name), 1) << "an intact roll-up takes one request";
  damage_at(2 * kObjectBytes);
  EXPECT_EQ(Pruned({&thinned}).objects, 1u);
  EXPECT_EQ(noted_, Names{thinned.name});
}

TEST_F(PruningRunTest, BundlesStayWhileAnythingIsWithheld) {
  const auto &bundle = Add(Kind::kBundle, 1), &drill = Add(Kind::kDrill, 1);
  const auto& old = Add(Kind::kFull, 1);
  Add(Kind::kBundle, 2);
  Add(Kind::kFull, 2, {"a"});
  EXPECT_EQ(Pruned({&bundle, &drill, &old}).deleted, std::set{drill.name});
  EXPECT_EQ(Pruned({&bundle}).deleted, std::set{bundle.name});
}

// --- stores that cannot get the replacement ---

TEST_F(PruningRunTest, AStoresOwnNewestSnapshotStandsInOnlyWhenItIsShortOfRoom) {
  const struct {
    uint64_t free_bytes;
    absl::Status described;
    bool stands_in;
  } cases[] = {{kRoomForLogs + kObjectBytes, absl::OkStatus(), false},
               {kRoomForLogs + kObjectBytes - 1, absl::OkStatus(), true},
               {UINT64_MAX, disk_full_, true},
               {0, absl::PermissionDeniedError("denied"), false}};
  for (const auto& one : cases) {
    SCOPED_TRACE(one.free_bytes);
    Reset();
    const auto &old = Add(Kind::kFull, 1), &own = Add(Kind::kFull, 2);
    Add(Kind::kFull, 3, {"a"});
    b_->description.free_bytes = one.free_bytes;
    b_->faults["Describe"] = one.described;
    EXPECT_NE(Pruned({&old, &own}).withheld, "");
    EXPECT_EQ(b_->deleted, one.stands_in ? WithManifests({old.name}) : Names());
    EXPECT_EQ(b_->Count("Get " + own.name), one.stands_in ? 1 : 0);
    EXPECT_EQ(b_->Count("Describe"), 1);
  }
}

TEST_F(PruningRunTest, ADiskThatNeverGetsAnotherKeepersSnapshotKeepsItsOwnNewest) {
  const auto &old = Add(Kind::kFull, 1), &own = Add(Kind::kFull, 2);
  Add(Kind::kFull, 3, {"a"}).writer = "00000000000000bb";
  EXPECT_EQ(Pruned({&old, &own}).withheld, "");
  EXPECT_EQ(b_->deleted, WithManifests({old.name}));
}

TEST_F(PruningRunTest, OneReplacementThatNeverArrivesMakesKeepingRoutine) {
  Add(Kind::kFull, 1, {"a"});
  Add(Kind::kSegment, 2, {"a"});
  const auto& thinned = Add(Kind::kFull, 2);
  Add(Kind::kFull, 3, {"a"}).writer = "00000000000000bb";
  EXPECT_EQ(Pruned({&thinned}).withheld, "");
  EXPECT_EQ(b_->deleted, Names());
}

TEST_F(PruningRunTest, NothingStandsInForADamagedReplacementOrABundle) {
  b_->description.free_bytes = 0;
  auto &old = Add(Kind::kFull, 1), &next = Add(Kind::kFull, 2);
  Add(Kind::kFull, 3);
  Corrupt(*b_, next);
  ExpectWithheld({&old}, next.name);
  next.stores = {"a"};
  next.damaged = {"b"};
  ExpectWithheld({&old}, next.name);

  const auto &bundle = Add(Kind::kBundle, 1), &next_bundle = Add(Kind::kBundle, 2, {"a"});
  ExpectWithheld({&bundle}, next_bundle.name);
}

TEST_F(PruningRunTest, OnlyANewerTrustedSnapshotStandsIn) {
  b_->description.free_bytes = 0;
  auto &old = Add(Kind::kFull, 1), &twin = Add(Kind::kFull, 1);
  const auto& next = Add(Kind::kFull, 2, {"a"});
  Add(Kind::kSegment, 3);
  Add(Kind::kFull, 4).suspect = "most keys are gone";
  Add(Kind::kFull, 6);
  auto& gone = Add(Kind::kFull, 5, {});
  gone.stores = {"b"};
  gone.pruned = true;
  ExpectWithheld({&old, &twin}, next.name + " in store b, which replaces " + old.name);
  EXPECT_EQ(noted_, Names());

  twin.last_seen.to += catalog::Time(1);
  EXPECT_EQ(Pruned({&old, &twin}).deleted, std::set{old.name});
}

TEST_F(PruningRunTest, AFullStoreKeepsItsLastSoundSnapshotAndItsFirstAndLastSuspectOnes) {
  b_->description.free_bytes = 0;
  auto &sound = Add(Kind::kFull, 1), &first = Add(Kind::kFull, 2), &second = Add(Kind::kFull, 3);
  first.suspect = second.suspect = "most keys are gone";
  const auto &third = Add(Kind::kFull, 4), &last = Add(Kind::kFull, 5);
  Add(Kind::kFull, 6, {"a"});
  EXPECT_EQ(Pruned({&sound, &first, &second, &third, &last}).deleted,
            (std::set{second.name, third.name}));
}

TEST_F(PruningRunTest, ASnapshotOfALaterTimelineIsNewerAtAnyRevision) {
  b_->description.free_bytes = 0;
  const auto& old = Add(Kind::kFull, 9);
  place_.timeline.number = 2;
  known().inventory.timelines.push_back(place_.timeline);
  const auto& own = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2, {"a"});
  EXPECT_EQ(Pruned({&old, &own}).deleted, std::set{old.name});
}

// --- failures ---

TEST_F(PruningRunTest, ChangesNothingUnlessSomeStoreAllowsDeletion) {
  const auto& old = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  a_->Deny("Delete");
  b_->Deny("Delete");
  EXPECT_EQ(TryPrune({&old}).status(),
            absl::PermissionDeniedError("nothing may be deleted from store a: denied"));
  EXPECT_EQ(noted_, Names());

  b_->faults.clear();
  EXPECT_EQ(Refusing(Pruned({&old})), Names{"a"});
  EXPECT_EQ(b_->deleted, WithManifests({old.name}));
}

TEST_F(PruningRunTest, ReportsAStoreThatCannotBeOpened) {
  unmounted_ = "b";
  Reset();
  const auto& old = Add(Kind::kFull, 1, {"a"});
  Add(Kind::kFull, 2);
  EXPECT_EQ(Refusing(Pruned({&old})), Names{"b"});
  EXPECT_EQ(a_->deleted, WithManifests({old.name}));
}

TEST_F(PruningRunTest, LeavesAStoreAloneOnceItFails) {
  const auto &first = Add(Kind::kFull, 1), &second = Add(Kind::kFull, 2);
  Add(Kind::kFull, 3);
  a_->faults["Delete " + ledger::ManifestName(first.name)] = down_;
  const PruneResult result = Pruned({&first, &second});
  EXPECT_EQ(Refusing(result), Names{"a"});
  EXPECT_EQ(result.objects, 2u);
  EXPECT_EQ(a_->deleted, Names());
  EXPECT_EQ(b_->deleted, WithManifests({first.name, second.name}));
}

TEST_F(PruningRunTest, ADeletionThatEveryStoreRefusesIsRecordedButNotCounted) {
  const auto &first = Add(Kind::kFull, 1), &locked = Add(Kind::kFull, 2);
  const auto& untouched = Add(Kind::kFull, 3);
  Add(Kind::kFull, 4);
  for (const auto& store : {a_, b_}) store->faults["Delete " + locked.name] = down_;
  log_errors_ = {disk_full_};
  const PruneResult result = Pruned({&first, &locked, &untouched});
  EXPECT_EQ(Refusing(result), (Names{"a", "b"}));
  EXPECT_EQ(result.deleted, std::set{first.name});
  EXPECT_EQ(result.objects, 1u);
  EXPECT_EQ(result.bytes, kObjectBytes);
  EXPECT_EQ(noted_, (Names{first.name, locked.name})) << "the manifests of both are gone";
  EXPECT_EQ(result.left_in_stores, 1u);
  EXPECT_EQ(Pruned({&locked, &untouched}).left_in_stores, 2u);
}

TEST_F(PruningRunTest, ALockedObjectKeepsNoOtherInItsStore) {
  auto &locked_leftover = Add(Kind::kFull, 1), &leftover = Add(Kind::kFull, 2);
  const auto &locked = Add(Kind::kFull, 3), &old = Add(Kind::kFull, 4);
  Add(Kind::kFull, 5);
  locked_leftover.pruned = leftover.pruned = true;
  a_->Deny("Delete " + ledger::ManifestName(locked_leftover.name));
  a_->Deny("Delete " + ledger::ManifestName(locked.name));
  b_->faults["Delete " + ledger::ManifestName(locked_leftover.name)] = down_;
  const PruneResult result = Pruned({&locked, &old});
  EXPECT_EQ(Refusing(result), (Names{"a", "b"}));
  EXPECT_EQ(result.deleted, std::set{old.name});
  EXPECT_EQ(a_->deleted, WithManifests({leftover.name, old.name}));
  EXPECT_EQ(b_->deleted, Names());
}

TEST_F(PruningRunTest, DeletesWithoutARecordOnlyWhenTheDiskIsFull) {
  const auto& old = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  const absl::Status broken = absl::InternalError("I/O error");
  log_errors_ = {broken};
  EXPECT_EQ(TryPrune({&old}).status(), broken);
  EXPECT_EQ(a_->deleted, Names());
  log_errors_ = {disk_full_, broken};
  EXPECT_EQ(TryPrune({&old}).status(), broken);
  EXPECT_EQ(a_->deleted, WithManifests({old.name}));
}

// --- pins ---

TEST_F(PruningRunTest, DeletesNothingWhileAnUnreadableStoreMayHoldAPin) {
  const auto& old = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  b_->Deny("List");
  EXPECT_EQ(TryPrune({&old}).status(), absl::PermissionDeniedError("store b: denied"));
  a_->Deny("List");
  EXPECT_FALSE(TryPrune({&old}).ok());
  EXPECT_EQ(a_->deleted, Names());
}

TEST_F(PruningRunTest, ALatePinHoldsAlthoughNoRecordOfPruningFitsTheDisk) {
  ASSERT_NO_FATAL_FAILURE(LogThreeSnapshots());
  const auto &pinned = known().inventory.objects[0], &old = known().inventory.objects[1];
  ASSERT_OK(Note(ledger::Pinned{pinned.name}));
  log_errors_ = {disk_full_};
  EXPECT_EQ(Pruned({&pinned, &old}).deleted, std::set{old.name});
  EXPECT_EQ(noted_, Names{old.name});
  EXPECT_TRUE(a_->Has(pinned.name));
}

TEST_F(PruningRunTest, ALatePinHoldsALeftover) {
  ASSERT_NO_FATAL_FAILURE(LogThreeSnapshots());
  const Names names = {known().inventory.objects[0].name, known().inventory.objects[1].name};
  for (const std::string& name : names) ASSERT_OK(Note(ledger::Pruned{name, "old"}));
  ASSERT_OK(repository_->Reload());
  ASSERT_OK(Note(ledger::Pinned{names[0]}));
  Pruned({});
  EXPECT_EQ(a_->deleted, WithManifests({names[1]}));
}

// --- leftovers ---

TEST_F(PruningRunTest, LeftoversGoFromTheStoresThatHaveTheirReplacement) {
  auto& old = Add(Kind::kFull, 1);
  old.pruned = true;
  Add(Kind::kFull, 2, {"b"});
  const PruneResult result = Pruned({});
  EXPECT_EQ(result.leftovers, 1u);
  EXPECT_EQ(result.objects, 0u);
  EXPECT_THAT(result.withheld, testing::HasSubstr("in store a"));
  EXPECT_EQ(Refusing(result), Names());
  EXPECT_EQ(a_->deleted, Names());
  EXPECT_EQ(b_->deleted, WithManifests({old.name}));
}

TEST_F(PruningRunTest, TheDamagedReplacementOfALeftoverIsRecordedOnce) {
  Add(Kind::kFull, 1).pruned = true;
  const auto &old = Add(Kind::kFull, 2), &newest = Add(Kind::kFull, 3);
  for (const auto* one : {&old, &newest}) Corrupt(*b_, *one);
  ExpectWithheld({}, "in store b");
  EXPECT_EQ(noted_, Names{old.name + " damaged in b"});
  ExpectWithheld({&old}, "in store b");
  EXPECT_EQ(noted_, Names{newest.name + " damaged in b"});
}

TEST_F(PruningRunTest, ACopyUnderAFormerNameGoesWhereTheNewOneIsIntact) {
  for (const Kind kind : {Kind::kFull, Kind::kDrill}) {
    Reset();
    auto& rewrapped = Add(kind, 1);
    rewrapped.former_names = {rewrapped.name + "-former"};
    for (const auto& store : {a_, b_}) store->Set(rewrapped.FirstName());
    Corrupt(*a_, rewrapped);
    EXPECT_EQ(Pruned({}).leftovers, 1u);
    EXPECT_EQ(a_->deleted, Names());
    EXPECT_EQ(b_->deleted, rewrapped.former_names);
  }
}

TEST_F(PruningRunTest, OnlyAFormerCopyWaitsForTheNewManifestAndNotOnAFullDisk) {
  auto &expired = Add(Kind::kFull, 1, {"b"}), &rewrapped = Add(Kind::kFull, 2, {"b"});
  rewrapped.former_names = {rewrapped.name + "-former"};
  rewrapped.rewrapped = clock_.Wall();
  rewrapped.has_manifest = true;
  b_->Set(rewrapped.FirstName());
  b_->Lose(ledger::ManifestName(rewrapped.name));
  b_->description.free_bytes = kRoomForLogs;
  EXPECT_THAT(Pruned({&expired}).withheld, testing::HasSubstr(".manifest"));
  EXPECT_EQ(b_->deleted, WithManifests({expired.name}));

  b_->description.free_bytes = kRoomForLogs - 1;
  EXPECT_EQ(Pruned({}).leftovers, 1u);
}

TEST_F(PruningRunTest, AnOldRollUpWaitsForTheRewrappedSegmentsThatBelongInItsStore) {
  Add(Kind::kFull, 1);
  Add(Kind::kRollUp, 2, {"b"}).pruned = true;
  auto &own = Add(Kind::kSegment, 2, {"a"}), &foreign = Add(Kind::kSegment, 2, {"a"});
  foreign.writer = "00000000000000bb";
  own.rewrapped = foreign.rewrapped = clock_.Wall();
  b_->description.free_bytes = kRoomForLogs + kObjectBytes;
  ExpectWithheld({}, own.name);

  b_->description.free_bytes = kRoomForLogs + kObjectBytes - 1;
  EXPECT_EQ(Pruned({}).leftovers, 1u);

  b_->description.free_bytes.reset();
  Add(Kind::kRollUp, 2, {"b"}).pruned = true;
  own.stores.insert("b");
  b_->Set(own.name, std::string(kObjectBytes, 'x'));
  EXPECT_EQ(Pruned({}).leftovers, 1u);
}

TEST_F(PruningRunTest, ANameThatIsInUseAgainIsNoLeftover) {
  const auto& live = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2).former_names = {live.name};
  Pruned({});
  EXPECT_EQ(a_->deleted, Names());
}

TEST_F(PruningRunTest, BeginsNoDeletionOnceEveryStoreRefusedALeftover) {
  auto &left = Add(Kind::kFull, 1), &old = Add(Kind::kFull, 2);
  left.pruned = true;
  Add(Kind::kFull, 3);
  for (const auto& store : {a_, b_}) store->faults["Delete " + left.name] = down_;
  log_errors_ = {disk_full_};
  EXPECT_EQ(Pruned({&old}).objects, 0u);
  EXPECT_EQ(noted_, Names());
}

TEST_F(PruningRunTest, ReportsAStoreWhoseLeftoversCannotBeListedOrDeleted) {
  auto& old = Add(Kind::kFull, 1, {"b"});
  old.pruned = true;
  Add(Kind::kFull, 2);
  for (const std::string& call : Names{"List", "Delete " + ledger::ManifestName(old.name)}) {
    b_->faults.clear();
    b_->Deny(call);
    const PruneResult result = Pruned({});
    EXPECT_EQ(Refusing(result), Names{"b"}) << call;
    EXPECT_EQ(result.leftovers, 0u);
    EXPECT_EQ(b_->deleted, Names());
  }
}

}  // namespace
}  // namespace maintenance
