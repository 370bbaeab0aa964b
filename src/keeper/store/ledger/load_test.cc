// The catalog out of several logs and stores: whatever one log says of another's objects.
#include "ledger/load.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/random.h"
#include "base/sha256.h"
#include "base/testing.h"
#include "catalog/breaks.h"
#include "ledger/inventory_builder.h"
#include "stores/file_store.h"
#include "support/memory_files.h"

namespace ledger {
namespace {

using base::StatusIs;
using test_support::MemoryFiles;
using testing::AllOf;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Pair;

constexpr catalog::Timeline kTimeline{.cluster_id = 0xabcdef, .number = 17};

Place PlaceOf(char writer) {
  return {.cluster = "prod", .timeline = kTimeline, .writer = std::string(16, writer)};
}

class LoadTest : public testing::Test {
 protected:
  LoadTest() : random_(7), key_(vault::SigningKey::Generate(random_)) {
    AddStore("disk");
    AddStore("offsite");
  }

  void AddStore(const std::string& name) {
    EXPECT_OK(files_.MakeDirectory("/" + name, 0700));
    auto store = stores::FileStore::Open(files_, clock_, random_, {.root = "/" + name});
    EXPECT_OK(store.status());
    stores_.push_back({name, *std::move(store)});
  }

  // A log of these records in the stores with these numbers.
  void Write(const Place& place, const std::vector<Record>& records,
             const std::vector<size_t>& to = {0, 1},
             std::optional<catalog::Time> head_at = std::nullopt) {
    std::string lines;
    std::string last(kNoPrevious);
    for (Record record : records) {
      record.previous = last;
      const std::string line = EncodeLine(record);
      last = base::DigestToHex(base::Sha256(line));
      lines += line;
    }
    const std::string chunk = EncodeChunk(place, 1, records.size(), lines, last, key_);
    const Head head{
        .seq = records.size(), .sha256 = last, .at = head_at.value_or(records.back().at)};
    for (const size_t store : to) {
      const std::string folder = place.Folder() + "/log/";
      EXPECT_OK(stores_[store].store->Put(
          fmt::format("{}{:016x}-{:016x}.jsonl", folder, 1, records.size()),
          stores::BytesContent(chunk), Soon()));
      EXPECT_OK(stores_[store].store->Replace(folder + "head.json", EncodeHead(place, head, key_),
                                              Soon()));
    }
  }
  static Record Of(uint64_t seq, int64_t at, Fact fact) {
    return {.seq = seq, .previous = "", .at = catalog::Time(at), .fact = std::move(fact)};
  }
  static stores::Deadline Soon() {
    return stores::Deadline::In(base::SystemClock(), std::chrono::seconds(60));
  }
  absl::StatusOr<Catalog> Load() {
    return LoadCatalog(base::SystemClock(), stores_, "prod", {.trusted = {key_.verifying_key()}});
  }

  MemoryFiles files_;
  base::Clock& clock_ = base::SystemClock();
  base::SeededRandom random_;
  vault::SigningKey key_;
  std::vector<ReadableStore> stores_;
};

catalog::Object Segment(const Place& place, int64_t revision) {
  catalog::Object object{.kind = catalog::Kind::kSegment, .timeline = kTimeline};
  object.writer = place.writer;
  object.name = fmt::format("{}/archive/live/{:016x}.seg", place.Folder(), revision);
  object.plain_sha256 = object.stored_sha256 = std::string(64, 'a');
  object.stored_bytes = 10;
  object.first_revision = object.last_revision = revision;
  object.stores = {"disk"};
  return object;
}

Opened OpeningOf() { return {.cluster = "prod", .why = "first seen"}; }

TEST_F(LoadTest, ALogMaySpeakOfObjectsOfOneThatIsReadLater) {
  const Place a = PlaceOf('a'), b = PlaceOf('b');
  const std::string name = Segment(b, 20).name;
  // The log that begins first is read first.
  Write(a, {Of(1, 1, OpeningOf()), Of(2, 5, Annotated{name, "seen"}),
            Of(3, 6,
               Rewrapped{.name = name,
                         .as = name + "-w1",
                         .recipients = {"age1x"},
                         .stored_bytes = 11,
                         .stored_sha256 = std::string(64, 'b'),
                         .stores = {"offsite"}}),
            Of(4, 7, Copied{name + "-w1", "tape"}), Of(5, 8, Pinned{"nothing", true})});
  Write(b, {Of(1, 2, OpeningOf()), Of(2, 3, Stored{Segment(b, 20)}), Of(3, 4, Copied{name, "s3"}),
            Of(4, 9, Pinned{name, true})});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_THAT(TextsOf(known.findings),
              ElementsAre(HasSubstr(a.Folder() + ": record 5: a record speaks of nothing")));
  EXPECT_EQ(known.logs, 2u);
  ASSERT_EQ(known.inventory.objects.size(), 1u);
  const catalog::Object& object = known.inventory.objects[0];
  EXPECT_EQ(object.name, name + "-w1");
  EXPECT_EQ(object.note, "seen");
  EXPECT_TRUE(object.pinned);
  EXPECT_EQ(object.stores, (std::set<std::string>{"offsite", "tape"}));
}

TEST_F(LoadTest, TimelinesAreInTheOrderOfTheirBeginningsWhateverStoreTellsOfThem) {
  Place old = PlaceOf('z'), young = PlaceOf('a');
  old.timeline.number = 99;
  Write(old, {Of(1, 1, OpeningOf()), Of(2, 2, Stored{Segment(old, 100)})}, {1});
  Write(young, {Of(1, 5, OpeningOf()), Of(2, 6, Stored{Segment(young, 20)})}, {0, 1});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_THAT(known.findings, IsEmpty());
  EXPECT_THAT(known.inventory.timelines, ElementsAre(old.timeline, young.timeline));
  EXPECT_EQ(known.inventory.objects.back().name, Segment(young, 20).name);

  // Who has the store, but not the key, cannot change it.
  const std::string path =
      "/offsite/" + old.Folder() + "/log/0000000000000001-0000000000000002.jsonl";
  std::string bytes = *base::ReadFile(files_, path);
  bytes.replace(bytes.find("1970-"), 5, "1990-");
  files_.Put(path, bytes);
  ASSERT_OK_AND_ASSIGN(const Catalog edited, Load());
  EXPECT_THAT(edited.inventory.timelines, ElementsAre(old.timeline, young.timeline));
  EXPECT_THAT(TextsOf(edited.findings), Contains(HasSubstr("store offsite: " + old.Folder())));
}

TEST_F(LoadTest, WhatOneStoreLacksAnotherHas) {
  const Place place = PlaceOf('a');
  std::vector<Record> records = {Of(1, 1, OpeningOf()), Of(2, 2, Stored{Segment(place, 20)})};
  Write(place, records, {0});
  records.push_back(Of(3, 3, Stored{Segment(place, 21)}));
  Write(place, records, {1});
  ASSERT_OK_AND_ASSIGN(Catalog known, Load());
  EXPECT_THAT(known.findings, IsEmpty());
  EXPECT_EQ(known.inventory.objects.size(), 2u);
  files_.Put("/offsite/" + place.Folder() + "/log/0000000000000001-0000000000000003.jsonl", "x\n");
  ASSERT_OK_AND_ASSIGN(known, Load());
  EXPECT_EQ(known.inventory.objects.size(), 1u);
  EXPECT_THAT(TextsOf(known.findings), Contains(HasSubstr("store offsite: ")));
}

// A state directory that was put back from a copy: one store had seen more by then, another has
// what came after.
TEST_F(LoadTest, WhereCopiesDifferAllSignedRecordsCountAndItIsSaid) {
  const Place place = PlaceOf('a');
  std::vector<Record> records = {Of(1, 1, OpeningOf()), Of(2, 2, Stored{Segment(place, 20)})};
  Write(place, records, {0});
  records[1] = Of(2, 3, Stored{Segment(place, 30)});
  records.push_back(Of(3, 4, Stored{Segment(place, 31)}));
  Write(place, records, {1});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  ASSERT_EQ(known.inventory.objects.size(), 3u);
  EXPECT_EQ(known.inventory.objects[2].name, Segment(place, 20).name);
  EXPECT_EQ(known.inventory.objects[0].name, Segment(place, 30).name);
  EXPECT_EQ(known.inventory.objects[1].name, Segment(place, 31).name);
  EXPECT_THAT(
      TextsOf(known.findings),
      Contains(AllOf(HasSubstr("store disk: "), HasSubstr("differs"), HasSubstr("in record 2"))));
}

TEST_F(LoadTest, TheLatestPinCountsWhateverTheWritersAreCalled) {
  for (const auto& [one, other] : {std::pair('a', 'b'), std::pair('b', 'a')}) {
    for (const bool keep : {true, false}) {
      EXPECT_OK(base::RemoveTree(files_, "/disk/prod"));
      const catalog::Object segment = Segment(PlaceOf(one), 20);
      Write(PlaceOf(one),
            {Of(1, 1, OpeningOf()), Of(2, 2, Stored{segment}), Of(3, 3, Pinned{segment.name, keep}),
             Of(4, 9, Pinned{segment.name, keep})},
            {0});
      Write(PlaceOf(other), {Of(1, 4, OpeningOf()), Of(2, 5, Pinned{segment.name, !keep})}, {0});
      ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
      EXPECT_EQ(known.inventory.objects.at(0).pinned, keep);
      EXPECT_EQ(known.inventory.decided.at(segment.name), catalog::Time(9));
    }
  }
}

TEST_F(LoadTest, SaysWhichStoresLackRecordsOfWhichLogs) {
  const Place a = PlaceOf('a'), b = PlaceOf('b'), c = PlaceOf('c');
  std::vector<Record> records = {Of(1, 1, OpeningOf())};
  Write(a, records, {0});
  Write(b, records, {1});
  Write(c, records, {0, 1});
  records.push_back(Of(2, 2, Stored{Segment(b, 20)}));
  Write(b, records, {0});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_THAT(known.findings, IsEmpty());
  EXPECT_THAT(known.behind, ElementsAre(Pair("offsite", ElementsAre(a.Folder(), b.Folder()))));
}

TEST_F(LoadTest, KnowsWhereTheClusterStoodWhenKeepersEnteredATimeline) {
  const std::map<char, catalog::Start> starts = {{'a', {9, 30}}, {'b', {5, 20}}, {'c', {}}};
  for (const auto& [writer, start] : starts) {
    Fact opening = OpeningOf();
    std::get<Opened>(opening).start = start;
    Write(PlaceOf(writer), {Of(1, 10, opening)});
  }
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_EQ(known.inventory.StartOf(kTimeline).revision, 5);
  EXPECT_EQ(known.inventory.StartOf(kTimeline).raft_index, 30u);
}

TEST_F(LoadTest, ABlindStartIsSuspectWhereOnlyTheRaftIndexFell) {
  for (const char writer : {'a', 'b'}) {
    Place place = PlaceOf(writer);
    place.timeline.number = writer;
    Fact opening = OpeningOf();
    std::get<Opened>(opening).why = kFirstSeen;
    catalog::Object snapshot = Segment(place, 20);
    snapshot.kind = catalog::Kind::kFull;
    snapshot.raft_index = writer == 'a' ? 50 : 30;
    snapshot.last_seen = {catalog::Time(writer), catalog::Time(writer)};
    Write(place, {Of(1, writer, opening), Of(2, writer, Stored{snapshot})});
  }
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_EQ(known.inventory.objects.front().suspect, "");
  EXPECT_THAT(known.inventory.objects.back().suspect, HasSubstr("does not continue timeline"));
}

TEST_F(LoadTest, AWitnessGivesASegmentItsDigests) {
  const Place place = PlaceOf('a');
  catalog::Object segment = Segment(place, 20);
  segment.first_revision = segment.last_revision = 20;
  segment.run = 9;
  const Witnessed witness{{.run = 9, .first_revision = 19, .states = {190, 200}}};
  Write(place, {Of(1, 10, OpeningOf()), Of(2, 11, witness), Of(3, 12, Stored{segment})});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_EQ(known.inventory.objects.front().state_before, 190u);
  EXPECT_EQ(known.inventory.objects.front().state, 200u);
  EXPECT_EQ(known.inventory.Witnessed(9, 21), 0u);
}

TEST_F(LoadTest, KeepersThatStartTogetherRaiseNoAlarm) {
  Fact opening = OpeningOf();
  std::get<Opened>(opening).why = kFirstSeen;
  const Place first = PlaceOf('a');
  Place second = PlaceOf('b');
  ++second.timeline.number;
  catalog::Object snapshot = Segment(first, 20);
  snapshot.kind = catalog::Kind::kFull;
  Write(first, {Of(1, 10, opening), Of(2, 30, Stored{snapshot})});
  Write(second, {Of(1, 20, opening)});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_THAT(known.inventory.timelines, ElementsAre(second.timeline, first.timeline));
  EXPECT_FALSE(catalog::FindAlarm(known.inventory).has_value());
}

// Whether a blind start is suspect, after a timeline that began at raft index `began` and has a
// snapshot of revision 20 at index 50, with the hash 7.
bool BlindStartIsSuspect(uint64_t began, int64_t revision, uint64_t raft_index, uint32_t hash) {
  InventoryBuilder builder(PlaceOf('a').cluster);
  for (const char writer : {'a', 'b'}) {
    const bool earlier = writer == 'a';
    catalog::Object snapshot = Segment(PlaceOf(writer), earlier ? 20 : revision);
    snapshot.kind = catalog::Kind::kFull;
    snapshot.timeline.number = earlier ? 1 : 2;
    snapshot.raft_index = earlier ? 50 : raft_index;
    snapshot.last_seen = {catalog::Time(writer), catalog::Time(writer)};
    snapshot.proofs = {{.method = catalog::Proof::Method::kHashOfFile,
                        .to = snapshot.last_revision,
                        .hash = earlier ? 7 : hash}};
    EXPECT_OK(builder.Apply({.fact = Stored{snapshot}}, snapshot.timeline, *snapshot.writer));
    builder.BeganBlind(snapshot.timeline);
    if (earlier) builder.mutable_inventory().starts[snapshot.timeline].raft_index = began;
  }
  return !builder.Take().objects.back().suspect.empty();
}

TEST(BlindStart, IsNoBreakWhereTheOtherTimelinePassedThroughItsState) {
  EXPECT_FALSE(BlindStartIsSuspect(40, 20, 40, 7));
  EXPECT_TRUE(BlindStartIsSuspect(40, 20, 40, 8)) << "other data";
  EXPECT_TRUE(BlindStartIsSuspect(40, 19, 40, 7)) << "a revision is lost";
  EXPECT_TRUE(BlindStartIsSuspect(40, 20, 39, 7)) << "a new raft log";
  EXPECT_TRUE(BlindStartIsSuspect(0, 20, 40, 7)) << "the start was not recorded";
}

TEST_F(LoadTest, SaysWhenEachWriterLastSignedAnything) {
  const Place a = PlaceOf('a');
  Place older = a;
  older.timeline.number = 3;
  Write(a, {Of(1, 10, OpeningOf()), Of(2, 20, Stored{Segment(a, 20)})});
  Write(older, {Of(1, 5, OpeningOf())});
  // It lives, and had nothing to say.
  Write(PlaceOf('b'), {Of(1, 12, OpeningOf())}, {0, 1}, catalog::Time(15));
  // What its clock showed before it was set back does not count.
  Write(PlaceOf('c'), {Of(1, 90, OpeningOf()), Of(2, 30, Stored{Segment(PlaceOf('c'), 20)})});
  ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
  EXPECT_THAT(known.last_signed, ElementsAre(Pair(a.writer, catalog::Time(20)),
                                             Pair(PlaceOf('b').writer, catalog::Time(15)),
                                             Pair(PlaceOf('c').writer, catalog::Time(30))));
}

// --- the same as with every record in memory ---

// What several keepers on one store may say, in the order of time.
class Keepers {
 public:
  explicit Keepers(base::SeededRandom& random) : random_(random) {
    for (const char writer : {'a', 'b', 'c'}) {
      places_.push_back(PlaceOf(writer));
      records_.emplace_back();
    }
    for (size_t i = 0; i < places_.size(); ++i) Say(i, OpeningOf());
  }

  void Step() {
    size_t writer = random_.Below(places_.size());
    const uint64_t what = random_.Below(20);
    if (what < 6 || things_.empty()) return Store(writer);
    if (what == 6) return RollUp(writer);
    if (what == 7) return RewrapRollUp(writer);
    Thing& thing = things_[random_.Below(things_.size())];
    const std::string name = thing.names.back();
    // Who does not know yet how it is called now.
    const std::string copy = thing.names[random_.Below(thing.names.size())];
    const std::string store = random_.Below(2) == 0 ? "disk" : "offsite";
    // A log may speak of an object by names that only another log explains, and what two logs say
    // of one object at once is in no order: whatever counts in the order it is said in, and is said
    // of the object, is said of those that keep their name; and of a container by its maker alone.
    if (what >= 11 && what <= 13 && thing.MayChangeItsName()) return;
    if (thing.level > 0) writer = thing.writer;
    switch (what) {
      case 8:
        return Say(writer, Copied{copy, store});
      case 9:
        return Say(writer, Damaged{copy, store, "bits"});
      case 10:
        return Say(writer, Healed{copy, store, "x"});
      case 11:
        return Say(writer, Pinned{name, random_.Below(2) == 0});
      case 12:
        return Say(writer, Annotated{name, std::to_string(random_.Below(1000))});
      case 13:
        return Say(writer, Suspected{name, std::to_string(random_.Below(1000))});
      case 14:
        if (thing.held_at > 0) return;  // it goes with its container
        thing.gone = true;
        return Say(writer, Pruned{name, "old"});
      case 15:
        return Rewrap(writer, &thing);
      default:
        return Say(writer, Reread{copy, store});
    }
  }

  const std::vector<Place>& places() const { return places_; }
  const std::vector<Record>& records(size_t writer) const { return records_[writer]; }

 private:
  struct Thing {
    bool MayChangeItsName() const {
      const std::string& name = names.front();
      return level == 0 && name[name.size() - 5] % 2 == 0;  // the revision's last digit
    }

    size_t writer = 0;
    std::vector<std::string> names;  // the last one is what it is called now
    uint64_t bytes = 0;
    uint32_t level = 0;
    uint32_t held_at = 0;  // the level of the containers that list it; 0: there are none
    bool gone = false;
  };

  void Say(size_t writer, Fact fact) {
    records_[writer].push_back({.seq = records_[writer].size() + 1,
                                .previous = "",
                                .at = catalog::Time(++now_),
                                .fact = std::move(fact)});
  }
  void Store(size_t writer) {
    const catalog::Object object = Segment(places_[writer], ++revision_);
    things_.push_back({.writer = writer, .names = {object.name}, .bytes = object.stored_bytes});
    Say(writer, Stored{object});
  }
  catalog::Object Container(size_t writer, uint32_t level) {
    catalog::Object container = Segment(places_[writer], ++revision_);
    container.kind = catalog::Kind::kRollUp;
    container.name += "-roll";
    container.level = level;
    container.stored_bytes = 0;
    return container;
  }
  static void Put(Thing* thing, catalog::Object* container) {
    container->parts.push_back({thing->names.back(), container->stored_bytes, thing->bytes});
    container->stored_bytes += thing->bytes;
    thing->held_at = container->level;
  }
  void Made(size_t writer, const catalog::Object& container) {
    things_.push_back({.writer = writer,
                       .names = {container.name},
                       .bytes = container.stored_bytes,
                       .level = container.level});
  }
  // Of any writers' objects, also those that another one put into a container at the same time.
  void RollUp(size_t writer) {
    catalog::Object container = Container(writer, static_cast<uint32_t>(1 + random_.Below(2)));
    for (Thing& thing : things_) {
      const bool fits = thing.level < container.level && !thing.gone &&
                        (thing.held_at == 0 || thing.held_at == container.level);
      if (fits && random_.Below(thing.held_at == 0 ? 2 : 8) == 0) Put(&thing, &container);
    }
    if (container.parts.empty()) return;
    Made(writer, container);
    Say(writer, Stored{std::move(container)});
  }
  void Rename(Thing* thing) {
    thing->names.push_back(fmt::format("{}-w{}", thing->names.front(), ++revision_));
    thing->bytes = 11;
    thing->held_at = 0;
  }
  void Rewrap(size_t writer, Thing* thing) {
    if (!thing->MayChangeItsName() || thing->gone) return;
    Rename(thing);
    Say(writer, Rewrapped{.name = thing->names.front(),
                          .as = thing->names.back(),
                          .recipients = {"age1x"},
                          .stored_bytes = thing->bytes,
                          .stored_sha256 = std::string(64, 'b'),
                          .stores = {"disk"}});
  }
  void RewrapRollUp(size_t writer) {
    RewrappedRollUp fact{.container = Container(writer, 1), .recipients = {"age1y"}, .parts = {}};
    fact.container.stores = {"disk", "offsite"};
    for (Thing& thing : things_) {
      if (!thing.MayChangeItsName() || thing.gone || random_.Below(2) == 0) continue;
      fact.parts.push_back({.name = thing.names.front(), .stored_sha256 = std::string(64, 'd')});
      Rename(&thing);
      Put(&thing, &fact.container);
    }
    if (fact.parts.empty()) return;
    Made(writer, fact.container);
    Say(writer, std::move(fact));
  }

  base::SeededRandom& random_;
  std::vector<Place> places_;
  std::vector<std::vector<Record>> records_;  // of each place
  std::vector<Thing> things_;
  int64_t now_ = 0;
  int64_t revision_ = 17;
};

// Everything that an inventory says of an object.
std::string TextOf(const catalog::Object& object) {
  std::string text = EncodeObject(object);
  for (const std::string& name : object.former_names) text += "\n  once " + name;
  for (const auto& [store, extent] : object.held) {
    text += fmt::format("\n  in {} at {} of {}", store, extent.offset, *extent.name);
  }
  for (const auto& stores : {object.damaged, object.rolls}) {
    text += "\n  stores:";
    for (const std::string& store : stores) text += " " + store;
  }
  return text + fmt::format("\n  container {} {} pinned {} pruned {} rewrapped {} reread {}",
                            *object.container, object.container_offset, object.pinned,
                            object.pruned, object.rewrapped.value_or(catalog::Time(0)).count(),
                            object.reread.value_or(catalog::Time(0)).count());
}

std::vector<std::string> TextOf(const catalog::Inventory& inventory) {
  std::vector<std::string> text;
  for (const catalog::Object& object : inventory.objects) text.push_back(TextOf(object));
  std::sort(text.begin(), text.end());
  return text;
}

// The inventory as it is when all records are there to be taken in the order of what they say:
// first what there is, then what it is called now, then containers, then all else.
catalog::Inventory InPasses(const Keepers& keepers) {
  const auto pass_of = [](const Fact& fact) {
    const auto* stored = std::get_if<Stored>(&fact);
    if (stored != nullptr) {
      const bool rolls = stored->object.kind == catalog::Kind::kRollUp;
      return rolls ? 1 + static_cast<int>(stored->object.level) : 0;
    }
    if (std::holds_alternative<Opened>(fact)) return 0;
    const bool renames =
        std::holds_alternative<Rewrapped>(fact) || std::holds_alternative<RewrappedRollUp>(fact);
    return renames ? 1 : kLevelMax + 2;
  };
  InventoryBuilder builder("prod");
  for (int pass = 0; pass < kLevelMax + 3; ++pass) {
    for (size_t writer = 0; writer < keepers.places().size(); ++writer) {
      for (const Record& record : keepers.records(writer)) {
        if (pass_of(record.fact) != pass) continue;
        EXPECT_OK(builder.Apply(record, kTimeline, keepers.places()[writer].writer));
      }
    }
  }
  return builder.Take();
}

TEST_F(LoadTest, FactsThatWaitMakeTheSameInventory) {
  for (uint64_t seed = 0; seed < 300; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    base::SeededRandom random(seed);
    Keepers keepers(random);
    const uint64_t steps = 5 + random.Below(60);
    for (uint64_t i = 0; i < steps; ++i) keepers.Step();
    EXPECT_OK(base::RemoveTree(files_, "/disk/prod"));
    for (size_t writer = 0; writer < keepers.places().size(); ++writer) {
      Write(keepers.places()[writer], keepers.records(writer), {0});
    }
    ASSERT_OK_AND_ASSIGN(const Catalog known, Load());
    EXPECT_THAT(known.findings, IsEmpty());
    ASSERT_EQ(TextOf(known.inventory), TextOf(InPasses(keepers)));
  }
}

}  // namespace
}  // namespace ledger
