// For tests of pruning: a repository with the stores "a" and "b", whose catalog each test fills in
// without a log. One thread.
#pragma once

#include <fmt/format.h>

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/sha256.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "ledger/spy_store_for_test.h"
#include "maintenance/test_world.h"

namespace maintenance {

class PruningWorld : public World {
 protected:
  using Kind = catalog::Kind;
  using Names = std::vector<std::string>;
  static constexpr uint64_t kObjectBytes = 10;
  static constexpr uint64_t kRoomForLogs = uint64_t{1} << 20;

  PruningWorld() { AddStore("b"); }
  void SetUp() override { Reset(); }

  // Empties the stores and the catalog.
  void Reset() {
    stores_["a"] = a_ = std::make_shared<ledger::SpyStore>(clock_);
    stores_["b"] = b_ = std::make_shared<ledger::SpyStore>(clock_);
    repository_.emplace(Open().value());
    known().own_writer = place_.writer;
    known().inventory.timelines = {place_.timeline};
    a_->calls.clear();
    b_->calls.clear();
  }
  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) override {
    if (store.name == unmounted_) return absl::FailedPreconditionError("not mounted");
    return World::OpenStore(store);
  }
  ledger::Catalog& known() { return repository_->catalog(); }

  // Into the catalog and, with its sidecars, into the stores. Revisions are a second apart.
  catalog::Object& Add(Kind kind, int64_t revision, const std::set<std::string>& in = {"a", "b"},
                       uint64_t bytes = kObjectBytes) {
    auto& objects = known().inventory.objects;
    const std::string content(bytes, 'x');
    catalog::Object& object = objects.emplace_back(catalog::Object{
        .kind = kind,
        .name = fmt::format("{}/{}/{}", place_.Folder(), catalog::KindName(kind), objects.size()),
        .timeline = place_.timeline,
        .writer = place_.writer,
        .stored_bytes = bytes,
        .stored_sha256 = base::DigestToHex(base::Sha256(content)),
        .first_revision = revision,
        .last_revision = revision,
        .compact_revision = revision,
        .stores = in});
    SetAge(object, std::chrono::seconds(20 - revision));
    for (const std::string& name : in) {
      ledger::SpyStore& store = name == "a" ? *a_ : *b_;
      store.Set(object.name, content);
      for (const std::string& sidecar : ledger::SidecarsOf(object)) store.Set(sidecar);
    }
    return object;
  }
  void SetAge(catalog::Object& object, base::Duration age) const {
    object.first_seen = object.last_seen = {clock_.Wall() - age, clock_.Wall() - age};
  }
  // Its size stays right.
  static void Corrupt(ledger::SpyStore& store, const catalog::Object& object) {
    store.Set(object.name, std::string(object.stored_bytes, '?'));
  }
  // In the order in which they are deleted.
  static Names WithManifests(const Names& objects) {
    Names names;
    for (const std::string& name : objects)
      names.insert(names.end(), {ledger::ManifestName(name), name});
    return names;
  }

  std::shared_ptr<ledger::SpyStore> a_, b_;
  std::string unmounted_;  // the store that cannot be opened
  std::optional<repository::Repository> repository_;
};

}  // namespace maintenance
