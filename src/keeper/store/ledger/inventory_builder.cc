#include "ledger/inventory_builder.h"

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/drills.h"

namespace ledger {
namespace {

bool HaveSameHashKv(const catalog::Object& a, const catalog::Object& b) {
  const auto hash_of = [](const catalog::Object& o) {
    return std::ranges::find(o.proofs, catalog::Proof::Method::kHashOfFile,
                             &catalog::Proof::method);
  };
  const auto one = hash_of(a), other = hash_of(b);
  return one != a.proofs.end() && other != b.proofs.end() &&
         std::tie(one->to, one->compact_revision, one->hash) ==
             std::tie(other->to, other->compact_revision, other->hash);
}

// Whether `snapshot` shows a break after `earlier`, whose timeline began at `start`.
bool BreaksWith(const catalog::Object& snapshot, const catalog::Object& earlier,
                const catalog::Start& start) {
  if (earlier.timeline.cluster_id != snapshot.timeline.cluster_id ||
      earlier.last_revision > snapshot.last_revision)
    return true;
  if (snapshot.raft_index == 0 || earlier.raft_index <= snapshot.raft_index) return false;
  // Only two hosts' clocks say which came first. With the same data, at a raft index that the other
  // timeline passed through, the snapshot is of that history.
  const bool within = start.raft_index != 0 && start.raft_index <= snapshot.raft_index;
  return !within || !HaveSameHashKv(snapshot, earlier);
}

}  // namespace

struct FactApplier {
  const Time at;
  const catalog::Timeline& timeline;
  const std::string_view writer;
  InventoryBuilder& builder;
  catalog::Inventory& inventory;

  catalog::Object* Known(std::string_view name) const {
    return const_cast<catalog::Object*>(builder.Find(name));  // it is the builder's own
  }
  absl::StatusOr<catalog::Object*> Find(const std::string& name) const {
    if (catalog::Object* const object = Known(name)) return object;
    return base::MakeStatus(absl::StatusCode::kNotFound,
                            "a record speaks of {}, which no record before it states", name);
  }
  template <typename F>
  absl::Status Change(const std::string& name, F change) const {
    ASSIGN_OR_RETURN(catalog::Object * object, Find(name));
    change(*object);
    return absl::OkStatus();
  }

  // Where two logs decide at the same instant, the `cautious` decision counts.
  using Matter = InventoryBuilder::Matter;
  template <typename F>
  absl::Status Decide(const std::string& name, Matter matter, bool cautious, F change) const {
    ASSIGN_OR_RETURN(catalog::Object * object, Find(name));
    const auto [entry, first] = builder.decisions_.try_emplace({object, matter});
    InventoryBuilder::Decided& last = entry->second;
    const bool later = last.writer == writer || at > last.at || (at == last.at && cautious);
    if (!first && !later) return absl::OkStatus();
    last = {.at = std::max(last.at, at), .writer = std::string(writer)};
    Time& decided = inventory.decided[object->FirstName()];
    decided = std::max(decided, at);
    change(*object);
    return absl::OkStatus();
  }

  // What is said of copies is true of the bytes that had this name.
  template <typename F>
  absl::Status ChangeCopy(const std::string& name, F change) const {
    ASSIGN_OR_RETURN(catalog::Object * object, Find(name));
    if (object->name == name) change(*object);
    return absl::OkStatus();
  }

  using Stores = catalog::Shared<std::set<std::string>>;
  void Insert(const std::string& store, Stores* stores) const {
    if (stores->contains(store)) return;
    stores->insert(store);
    builder.sets_.Join(stores);
  }
  void Erase(const std::string& store, Stores* stores) const {
    if (!stores->contains(store)) return;
    stores->erase(store);
    builder.sets_.Join(stores);
  }
  catalog::Shared<std::string> Join(catalog::Shared<std::string> text) const {
    builder.texts_.Join(&text);
    return text;
  }
  void JoinAll(catalog::Object* object) const {
    for (catalog::Shared<std::string>* text :
         {&object->writer, &object->container, &object->server_version, &object->storage_version,
          &object->keeper_version, &object->kubernetes_version}) {
      builder.texts_.Join(text);
    }
    builder.lists_.Join(&object->recipients);
    for (Stores* stores :
         {&object->stores, &object->damaged, &object->rolls, &object->encryptions}) {
      builder.sets_.Join(stores);
    }
  }

  absl::Status operator()(const Opened& f) const {
    if (f.why == kFirstSeen && f.follows.empty()) builder.blind_starts_.insert(timeline);
    return absl::OkStatus();
  }
  absl::Status operator()(Stored& f) const {
    // A keeper that was killed after it noted an object, and before it cleared its spool, notes it
    // once more.
    if (catalog::Object* const known = Known(f.object.name)) {
      if (known->name != f.object.name) return absl::OkStatus();
      for (const std::string& store : f.object.stores) Insert(store, &known->stores);
      return absl::OkStatus();
    }
    if (f.object.kind == catalog::Kind::kRollUp) PutInto(f.object);
    f.object.parts = {};  // the parts themselves say it from here on
    builder.Index(&inventory.objects.emplace_back(std::move(f.object)));
    return absl::OkStatus();
  }

  // Says of the parts of a new container where they lie in it. One that other records describe
  // otherwise is not held: it was re-wrapped while this one was made. One that nobody states is of
  // no use. Of several containers the first is the one that it is said to be in.
  void PutInto(const catalog::Object& container) const {
    const catalog::Shared<std::string> name = Join(container.name);
    std::vector<InventoryBuilder::Listed>& parts = builder.parts_[container.name];
    for (const catalog::Part& part : container.parts) {
      catalog::Object* const object = Known(part.name);
      if (object == nullptr || object->name != part.name || object->level >= container.level ||
          object->stored_bytes != part.bytes) {
        continue;
      }
      parts.push_back({.object = object, .offset = part.offset, .rewrapped = object->rewrapped});
      if (!object->container.empty()) continue;
      object->container = name;
      object->container_offset = part.offset;
    }
  }

  // Calls `change(part, offset)` for what a container lists and still has the bytes of, as long as
  // it returns true also for what the containers in it list.
  template <typename F>
  void ForListed(const catalog::Object& container, uint64_t offset, F change) const {
    const auto parts = builder.parts_.find(container.name);
    if (parts == builder.parts_.end()) return;
    for (const InventoryBuilder::Listed& listed : parts->second) {
      catalog::Object& part = *listed.object;
      if (part.rewrapped != listed.rewrapped) continue;  // it left, with other bytes
      if (change(part, offset + listed.offset)) ForListed(part, offset + listed.offset, change);
    }
  }
  // The same for those that a store holds in this container alone.
  template <typename F>
  void ChangeHeldIn(const catalog::Object& container, const std::string& store, F change) const {
    ForListed(container, 0, [&](catalog::Object& part, uint64_t) {
      if (part.In(store).name == container.name) change(part);
      return true;
    });
  }
  // Logs are not read in the order of time.
  void ReadBack(catalog::Object* object) const {
    if (!object->reread.has_value() || *object->reread < at) object->reread = at;
  }
  absl::Status operator()(const Copied& f) const {
    return ChangeCopy(f.name, [&](catalog::Object& o) { Insert(f.store, &o.stores); });
  }
  absl::Status operator()(const Reread& f) const {
    return ChangeCopy(f.name, [&](catalog::Object& o) {
      ReadBack(&o);
      if (o.kind != catalog::Kind::kRollUp || o.held.contains(f.store)) return;
      // From here on this is where its parts are read.
      Insert(f.store, &o.rolls);
      const catalog::Shared<std::string> name = Join(o.name);
      std::set<std::string> inner = {o.name};
      ForListed(o, 0, [&](catalog::Object& part, uint64_t offset) {
        // What another container holds there already may be gone from everywhere else.
        const auto held = part.held.find(f.store);
        if (held != part.held.end() && !inner.contains(held->second.name)) return false;
        if (part.kind == catalog::Kind::kRollUp) inner.insert(part.name);
        ReadBack(&part);
        part.held[f.store] = {.name = name, .offset = offset};
        Insert(f.store, &part.stores);
        Erase(f.store, &part.damaged);
        return true;
      });
    });
  }
  // One keeper may heal what another found damaged. Between logs the later record counts.
  bool IsLatestOn(const catalog::Object& object, const std::string& store) const {
    InventoryBuilder::Decided& last = builder.conditions_[{&object, store}];
    if (last.writer != writer && at < last.at) return false;
    last = {.at = at, .writer = std::string(writer)};
    return true;
  }
  absl::Status operator()(const Damaged& f) const {
    return ChangeCopy(f.name, [&](catalog::Object& o) {
      const auto damage = [&](catalog::Object& it) {
        if (!IsLatestOn(it, f.store)) return;
        Erase(f.store, &it.stores);
        Insert(f.store, &it.damaged);
      };
      damage(o);
      ChangeHeldIn(o, f.store, damage);
    });
  }
  absl::Status operator()(const Healed& f) const {
    return ChangeCopy(f.name, [&](catalog::Object& o) {
      const auto heal = [&](catalog::Object& it) {
        if (!IsLatestOn(it, f.store)) return;
        Erase(f.store, &it.damaged);
        Insert(f.store, &it.stores);
      };
      heal(o);
      ChangeHeldIn(o, f.store, heal);
    });
  }
  // All that is known of the parts is applied, whatever becomes of the others.
  absl::Status operator()(RewrappedRollUp& f) const {
    absl::Status unknown;
    for (size_t i = 0; i < f.parts.size(); ++i) {
      const catalog::Part& part = f.container.parts[i];
      const absl::Status renamed =
          (*this)(Rewrapped{.name = std::move(f.parts[i].name),
                            .as = part.name,
                            .recipients = f.recipients,
                            .stored_bytes = part.bytes,
                            .stored_sha256 = std::move(f.parts[i].stored_sha256),
                            .stores = {}});
      if (unknown.ok()) unknown = renamed;
    }
    const std::string name = f.container.name;
    const Stores stores = f.container.stores;
    Stored stored{std::move(f.container)};
    RETURN_IF_ERROR((*this)(stored));
    for (const std::string& store : stores) {
      RETURN_IF_ERROR((*this)(Reread{.name = name, .store = store}));
    }
    return unknown;
  }
  absl::Status operator()(const Rewrapped& f) const {
    ASSIGN_OR_RETURN(catalog::Object * object, Find(f.name));
    if (object->name == f.as) {  // stated twice, by a keeper that was killed between
      // Or by an index alone. That lacks the time, without which an earlier rewrap would win.
      if (object->stores.empty() && object->container.empty()) object->rewrapped = at;
      for (const std::string& store : f.stores) Insert(store, &object->stores);
      return absl::OkStatus();
    }
    // Two keepers may have done it both: the later one counts, whichever is read first.
    if (object->rewrapped.has_value() && at < *object->rewrapped) {
      Rename(object, [&] { object->former_names.push_back(f.as); });
      return absl::OkStatus();
    }
    Rename(object, [&] { object->former_names.push_back(std::exchange(object->name, f.as)); });
    object->rewrapped = at;
    object->recipients = f.recipients;
    object->stored_bytes = f.stored_bytes;
    object->stored_sha256 = f.stored_sha256;
    object->stores = f.stores;
    object->damaged.clear();
    // What a container holds are the bytes from before: the new ones lie for themselves, and stay
    // when it goes.
    const catalog::Object* const container = Known(object->container);
    if (container != nullptr && container->pruned) {
      object->pruned = false;
      object->pruned_at = Time(0);
    }
    object->container.clear();
    object->container_offset = 0;
    object->held.clear();
    object->reread = at;
    JoinAll(object);
    return absl::OkStatus();
  }
  // Does what changes an object's names, which it holds for by_name_.
  template <typename F>
  void Rename(catalog::Object* object, F change) const {
    const auto for_each_name = [&](auto visit) {
      visit(object->name);
      for (const std::string& name : object->former_names) visit(name);
    };
    for_each_name([&](const std::string& name) { builder.by_name_.erase(name); });
    change();
    for_each_name([&](const std::string& name) { builder.by_name_[name] = object; });
  }
  absl::Status operator()(const Proven& f) const {
    return Change(f.name, [&](catalog::Object& o) { o.proofs.push_back(f.proof); });
  }
  absl::Status operator()(const Suspected& f) const {
    return Decide(f.name, Matter::kSuspicion, !f.why.empty(),
                  [&](catalog::Object& o) { o.SetSuspect(f.cause, f.why); });
  }
  absl::Status operator()(const Pinned& f) const {
    return Decide(f.name, Matter::kPin, f.pinned, [&](catalog::Object& o) { o.pinned = f.pinned; });
  }
  absl::Status operator()(const Annotated& f) const {
    return Decide(f.name, Matter::kNote, false,
                  [&](catalog::Object& o) { o.note = catalog::NoteAfter(o, f.note); });
  }
  absl::Status operator()(const Pruned& f) const {
    return Change(f.name, [&](catalog::Object& o) {
      o.pruned = true;
      o.pruned_at = at;
      std::set<std::string> gone = {o.name};
      ForListed(o, 0, [&](catalog::Object& part, uint64_t) {
        if (!gone.contains(part.container)) return false;
        if (part.kind == catalog::Kind::kRollUp) gone.insert(part.name);
        part.pruned = true;
        part.pruned_at = at;
        return true;
      });
    });
  }
  absl::Status operator()(const HoleFound& f) const {
    const bool known =
        std::any_of(inventory.holes.begin(), inventory.holes.end(), [&](const catalog::Hole& hole) {
          return hole.timeline == timeline && hole.first_revision == f.hole.first_revision &&
                 hole.last_revision == f.hole.last_revision && hole.to == f.hole.to;
        });
    if (known) return absl::OkStatus();
    inventory.holes.push_back(f.hole);
    inventory.holes.back().timeline = timeline;
    return absl::OkStatus();
  }
  absl::Status operator()(Witnessed& f) const {
    f.witness.timeline = timeline;
    const uint64_t run = f.witness.run;
    inventory.witnesses[run] = std::move(f.witness);
    return absl::OkStatus();
  }
};

absl::Status InventoryBuilder::Apply(Record record, const catalog::Timeline& timeline,
                                     std::string_view writer) {
  // The record that opened its log may be lost.
  std::vector<catalog::Timeline>& timelines = inventory_.timelines;
  if (std::find(timelines.rbegin(), timelines.rend(), timeline) == timelines.rend()) {
    timelines.push_back(timeline);
  }
  return std::visit(FactApplier{record.at, timeline, writer, *this, inventory_}, record.fact);
}

void InventoryBuilder::Index(catalog::Object* object) {
  FactApplier{Time(0), object->timeline, "", *this, inventory_}.JoinAll(object);
  for (auto& [store, extent] : object->held) texts_.Join(&extent.name);
  by_name_[object->name] = object;
  for (const std::string& name : object->former_names) by_name_.try_emplace(name, object);
}

void InventoryBuilder::ListInContainers(catalog::Object* object) {
  if (!object->container.empty()) {
    parts_[object->container].push_back({object, object->container_offset, object->rewrapped});
  }
  // A store may hold it in the container of a second keeper that rolled it up at the same time.
  for (const auto& [store, extent] : object->held) {
    const catalog::Object* outer = Find(object->container);
    for (int level = 0; outer != nullptr && outer->name != *extent.name; ++level) {
      outer = level < kLevelMax ? Find(outer->container) : nullptr;
    }
    if (outer == nullptr) parts_[extent.name].push_back({object, extent.offset, object->rewrapped});
  }
}

void InventoryBuilder::Restore(catalog::Inventory inventory,
                               const std::vector<Decision>& decisions) {
  inventory_ = std::move(inventory);
  for (catalog::Object& object : inventory_.objects) Index(&object);
  for (catalog::Object& object : inventory_.objects) ListInContainers(&object);
  for (const Decision& decision : decisions) {
    const catalog::Object* const object = Find(decision.name);
    if (object == nullptr) continue;
    decisions_[{object, decision.matter}] = {.at = decision.at, .writer = decision.writer};
    Time& decided = inventory_.decided[decision.name];
    decided = std::max(decided, decision.at);
  }
}

void InventoryBuilder::OpenBlock(const std::string& name, std::vector<catalog::Object> segments) {
  catalog::Object* const block = by_name_.extract(name).mapped();
  for (auto& [container, parts] : parts_) {
    std::erase_if(parts, [&](const Listed& listed) { return listed.object == block; });
  }
  *block = catalog::Object{.kind = catalog::Kind::kSegment, .pruned = true};  // Take removes it

  for (catalog::Object& segment : segments) {
    if (Find(segment.name) == nullptr) {
      Index(&inventory_.objects.emplace_back(std::move(segment)));
      ListInContainers(&inventory_.objects.back());
      continue;
    }
    // A spool that was put back stored it once more.
    catalog::Object* const again = by_name_[segment.name];
    if (again->name != segment.name || !again->container.empty()) continue;
    again->container = segment.container;
    again->container_offset = segment.container_offset;
    again->held = segment.held;
    again->reread = segment.reread;
    again->stores.insert(segment.stores.begin(), segment.stores.end());
    ListInContainers(again);
  }
}

std::vector<Decision> InventoryBuilder::Decisions() const {
  std::vector<Decision> all;
  for (const auto& [about, decided] : decisions_) {
    if (about.first->name.empty()) continue;
    all.push_back({about.first->FirstName(), about.second, decided.at, decided.writer});
  }
  std::sort(all.begin(), all.end(), [](const Decision& a, const Decision& b) {
    return std::tie(a.name, a.matter) < std::tie(b.name, b.matter);
  });
  return all;
}

catalog::Inventory InventoryBuilder::Take() {
  for (const catalog::Timeline& timeline : blind_starts_) JudgeBlindStart(timeline);
  std::erase_if(inventory_.objects, [](const catalog::Object& o) { return o.name.empty(); });
  for (catalog::Object& o : inventory_.objects) {
    if (o.run == 0) continue;
    if (o.state == 0) o.state = inventory_.Witnessed(o.run, o.last_revision);
    if (o.state_before == 0) o.state_before = inventory_.Witnessed(o.run, o.first_revision - 1);
  }
  return std::move(inventory_);
}

// A keeper that could not read the earlier backups, because their store was down or their signer
// unknown, could not see that the cluster had been wiped. A reader of both timelines can.
void InventoryBuilder::JudgeBlindStart(const catalog::Timeline& timeline) {
  catalog::Object* first = nullptr;
  for (catalog::Object& object : inventory_.objects) {
    if (object.timeline != timeline || object.kind != catalog::Kind::kFull) continue;
    if (first == nullptr || object.last_seen.to < first->last_seen.to) first = &object;
  }
  if (first == nullptr || first->pruned || !first->suspect.empty()) return;
  if (decisions_.contains({first, Matter::kSuspicion})) return;  // it was accepted

  // A wrong clock may date these earlier, but the keeper has seen its cluster go on beside them.
  const std::set<std::string> outlived = catalog::OutlivedBy(inventory_, timeline);
  // Nor is a timeline that began later an earlier backup, however its objects are dated.
  const std::set<catalog::Timeline> not_earlier(std::ranges::find(inventory_.timelines, timeline),
                                                inventory_.timelines.end());
  for (const catalog::Object& earlier : inventory_.objects) {
    const bool has_data =
        earlier.kind == catalog::Kind::kFull || earlier.kind == catalog::Kind::kSegment;
    if (!has_data || earlier.pruned || earlier.timeline == timeline) continue;
    if (earlier.last_seen.to >= first->last_seen.from) continue;
    if (not_earlier.contains(earlier.timeline)) continue;
    if (outlived.contains(earlier.timeline.Name())) continue;
    if (BreaksWith(*first, earlier, inventory_.StartOf(earlier.timeline))) {
      first->SetSuspect(catalog::cause::Break{}, "it does not continue timeline " +
                                                     earlier.timeline.Name() +
                                                     ", which its keeper could not read");
      return;
    }
  }
}

const catalog::Object* InventoryBuilder::Find(std::string_view name) const {
  const auto known = by_name_.find(name);
  return known == by_name_.end() ? nullptr : known->second;
}

void InventoryBuilder::Watched(const catalog::Timeline& timeline, int64_t revision, Time at) {
  auto& watched = inventory_.watched[timeline];
  // By revisions first: clocks of two writers may differ by much.
  watched = std::max(watched, std::pair(revision, at));
}

}  // namespace ledger
