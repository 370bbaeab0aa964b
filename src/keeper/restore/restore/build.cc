#include "restore/build.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <future>
#include <map>
#include <set>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <variant>

#include "absl/functional/function_ref.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/plan.h"
#include "events/segment.h"
#include "ledger/copies.h"
#include "mvcc/key_value.h"
#include "text/format.h"

namespace restore {
namespace {

// Segments that are fetched while one is replayed.
constexpr size_t kAhead = 8;
// So many sets of materials are tried for one revision.
constexpr int kAttemptsMax = 32;

// Two keepers' backups that differ in a revision.
struct Contradiction {
  const catalog::Object& source;  // a snapshot or a segment, which brought the revision
  const catalog::Object& segment;
};

class Builder {
 public:
  Builder(base::Files& files, base::Clock& clock, repository::Fetcher& fetcher,
          const Materials& materials, std::string path, const BuildObserver& observer)
      : files_(files),
        clock_(clock),
        fetcher_(fetcher),
        materials_(materials),
        observer_(observer) {
    built_.path = std::move(path);
    built_.base = materials.base.name;
    total_bytes_ = materials.base.plain_bytes;
    for (size_t i = 0; i < materials.segments.size(); ++i) {
      for (auto [overlap, end] = materials.overlaps.equal_range(i); overlap != end; ++overlap)
        steps_.push_back({&overlap->second, /*needed=*/false});
      steps_.push_back({&materials.segments[i]});
      built_.segments += std::max(1U, materials.segments[i].segments);
    }
    for (const Step& step : steps_) total_bytes_ += step.segment->plain_bytes;
  }

  absl::StatusOr<BuiltDb> Run() {
    absl::Status status = RunSteps();
    if (status.ok()) return std::move(built_);
    // What is half made must not be found by anybody.
    const absl::Status removed =
        base::Exists(files_, built_.path) ? files_.Remove(built_.path) : absl::OkStatus();
    if (removed.ok()) return status;
    return kUnproven.Annotate(status, fmt::format("{} could not be removed ({}) after this failure",
                                                  built_.path, base::Message(removed)));
  }

  // The object for lack of which Run failed; null: it was something else.
  const catalog::Object* unreadable() const { return unreadable_; }
  const std::optional<Contradiction>& contradiction() const { return contradiction_; }

 private:
  struct Step {
    const catalog::Object* segment = nullptr;
    bool needed = true;  // false: the revision can be built without it
  };

  absl::Status Fetched(const catalog::Object& object, absl::Status status) {
    if (ledger::IsDamage(status) || absl::IsUnavailable(status) ||
        absl::IsDeadlineExceeded(status)) {
      unreadable_ = &object;
    }
    return status;
  }

  absl::Status RunSteps() {
    const base::Duration began = clock_.Monotonic();
    fetcher_.Expect(materials_.base);
    for (const Step& step : steps_) fetcher_.Expect(*step.segment);
    RETURN_IF_ERROR(Fetched(materials_.base, FetchBase()));
    built_.fetch_time = clock_.Monotonic() - began;
    return ReplayRows();
  }

  absl::Status FetchBase() {
    return fetcher_.Fetch(materials_.base, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
      ASSIGN_OR_RETURN(auto file,
                       files_.Open(built_.path, {.write = true, .create = true, .truncate = true}));
      return std::make_unique<repository::OwnFileSink>(std::move(file), [this](uint64_t bytes) {
        if (observer_.fetched) observer_.fetched(bytes, total_bytes_);
      });
    });
  }

  // Compares the base's HashKV with the newest one that the log states of it.
  absl::Status Prove(snapshot::Replay& replay) {
    const base::Duration began = clock_.Monotonic();
    const catalog::Proof* stated = nullptr;
    for (const catalog::Proof& proof : materials_.base.proofs) {
      if (proof.method == catalog::Proof::Method::kHashOfFile ||
          proof.method == catalog::Proof::Method::kHashByRpc) {
        stated = &proof;
      }
    }
    if (stated == nullptr) return absl::OkStatus();
    ASSIGN_OR_RETURN(const snapshot::HashKv hash, replay.HashAsOpened(stated->to));
    const int64_t compact = std::max(int64_t{0}, hash.compact_revision);
    if (hash.hash != stated->hash || compact != stated->compact_revision) {
      return kUnproven.On(base::MakeStatus(
          absl::StatusCode::kDataLoss,
          "proof failed: HashKV at revision {} is {:08x} (compacted at {}), and was {:08x} "
          "(compacted at {})",
          stated->to, hash.hash, compact, stated->hash, stated->compact_revision));
    }
    built_.proof =
        HashProof{.revision = stated->to, .compact_revision = compact, .hash = hash.hash};
    built_.proof_time = clock_.Monotonic() - began;
    return absl::OkStatus();
  }

  absl::Status ReplayRows() {
    const base::Duration began = clock_.Monotonic();
    ASSIGN_OR_RETURN(const auto replay, snapshot::Replay::Open(files_, clock_, built_.path));
    if (replay->bounds().revision != materials_.base.last_revision ||
        replay->bounds().compact_revision != materials_.base.compact_revision) {
      return base::MakeStatus(
          absl::StatusCode::kDataLoss, "{} holds revisions {} to {}, and the log says {} to {}",
          materials_.base.name, replay->bounds().compact_revision, replay->bounds().revision,
          materials_.base.compact_revision, materials_.base.last_revision);
    }
    sources_.emplace(materials_.base.last_revision, &materials_.base);
    std::future<absl::Status> proven =
        std::async(std::launch::async, [&] { return Prove(*replay); });
    if (materials_.revision < replay->bounds().revision) {
      RETURN_IF_ERROR(
          replay->LeaveOutAfter(materials_.revision, materials_.lease_ttl_default_seconds));
    }
    RETURN_IF_ERROR(ReplaySegments(*replay));
    RETURN_IF_ERROR(proven.get());
    if (replay->bounds().revision != materials_.revision) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "the segments end at revision {}, before {}",
                              replay->bounds().revision, materials_.revision);
    }
    RETURN_IF_ERROR(replay->Finish());
    built_.replay_time = clock_.Monotonic() - began;
    built_.bounds = replay->bounds();
    built_.replay = replay->stats();
    if (built_.replay.alarms_dropped > 0) {
      built_.notes.push_back(fmt::format("{} alarms were raised at the time and are dropped",
                                         built_.replay.alarms_dropped));
    }
    return absl::OkStatus();
  }

  // Fetches ahead while it replays.
  absl::Status ReplaySegments(snapshot::Replay& replay) {
    std::deque<std::future<absl::StatusOr<std::string>>> coming;
    size_t next = 0;
    uint64_t done = materials_.base.plain_bytes;
    const auto fetch_more = [&] {
      while (next < steps_.size() && coming.size() < kAhead) {
        const catalog::Object& segment = *steps_[next++].segment;
        coming.push_back(std::async(std::launch::async,
                                    [this, &segment] { return fetcher_.FetchBytes(segment); }));
      }
    };
    for (const Step& step : steps_) {
      const catalog::Object& segment = *step.segment;
      fetch_more();
      absl::StatusOr<std::string> bytes = coming.front().get();
      coming.pop_front();
      if (!bytes.ok() && !step.needed) {
        built_.notes.push_back(
            fmt::format("two keepers' backups are joined after revision {} without comparing all "
                        "they share: {}",
                        replay.bounds().revision, base::Message(bytes.status())));
        fetcher_.Warn(built_.notes.back());
      } else if (step.needed || segment.first_revision <= replay.bounds().revision + 1) {
        RETURN_IF_ERROR(Fetched(segment, bytes.status()));
        RETURN_IF_ERROR(base::Annotate(ReplaySegment(replay, segment, *bytes), segment.name));
        sources_.emplace(replay.bounds().revision, &segment);
      }
      done += segment.plain_bytes;
      if (observer_.fetched) observer_.fetched(done, total_bytes_);
      if (observer_.replayed) observer_.replayed(replay.stats().rows_added);
    }
    return absl::OkStatus();
  }

  // Of a revision that another backup has brought already.
  absl::Status Compare(const snapshot::Replay& replay, const catalog::Object& segment,
                       const events::RevisionView& revision) {
    const catalog::Object& source = *sources_.lower_bound(revision.revision)->second;
    if (source.writer == segment.writer) return absl::OkStatus();
    ASSIGN_OR_RETURN(const bool agrees, Agrees(replay, revision));
    if (agrees) return absl::OkStatus();
    contradiction_.emplace(Contradiction{source, segment});
    return base::MakeStatus(
        absl::StatusCode::kDataLoss,
        "revision {} differs from that of another keeper in {}, so the timeline "
        "has two histories, or a member had a wrong value",
        revision.revision, source.name);
  }

  absl::Status ReplaySegment(snapshot::Replay& replay, const catalog::Object& segment,
                             std::string_view bytes) {
    std::unordered_set<int64_t> leases;
    std::string tombstone;
    ASSIGN_OR_RETURN(
        const events::SegmentFacts facts,
        events::ReadSegment(bytes, [&](const events::RevisionView& revision) -> absl::Status {
          if (revision.revision > materials_.revision) return absl::OkStatus();
          if (revision.revision <= replay.bounds().revision)
            return Compare(replay, segment, revision);
          int64_t sub = 0;
          for (const events::EventView& event : revision.events) {
            ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(event.key_value));
            snapshot::Row row{.revision = {revision.revision, sub++},
                              .tombstone = event.tombstone,
                              .value = event.key_value};
            if (event.tombstone) {
              tombstone.clear();
              mvcc::AppendKeyValue({.key = kv.key}, &tombstone);
              row.value = tombstone;
            } else if (kv.lease != 0) {
              leases.insert(kv.lease);
            }
            RETURN_IF_ERROR(replay.Append(row));
          }
          return absl::OkStatus();
        }));
    if (facts.header.cluster_id != segment.timeline.cluster_id ||
        facts.header.timeline_revision != segment.timeline.number ||
        facts.header.first_revision != segment.first_revision) {
      return absl::DataLossError("it is not the segment that the log speaks of");
    }
    for (const events::LeaseGrant& lease : facts.leases) {
      const int64_t ttl =
          lease.ttl_seconds > 0 ? lease.ttl_seconds : materials_.lease_ttl_default_seconds;
      ttl_of_[lease.id] = ttl;
    }
    for (const int64_t id : leases) {
      const auto known = ttl_of_.find(id);
      RETURN_IF_ERROR(replay.EnsureLease(
          id, known == ttl_of_.end() ? materials_.lease_ttl_default_seconds : known->second));
    }
    return absl::OkStatus();
  }

  base::Files& files_;
  base::Clock& clock_;
  repository::Fetcher& fetcher_;
  const Materials& materials_;
  const BuildObserver& observer_;
  std::vector<Step> steps_;
  uint64_t total_bytes_ = 0;
  std::map<int64_t, const catalog::Object*> sources_;  // by the last revision that each brought
  std::optional<Contradiction> contradiction_;
  std::unordered_map<int64_t, int64_t> ttl_of_;
  const catalog::Object* unreadable_ = nullptr;
  BuiltDb built_;
};

void LeaveOut(absl::FunctionRef<bool(const catalog::Object&)> is_unusable,
              catalog::Inventory* inventory) {
  for (catalog::Object& object : inventory->objects) {
    if (!is_unusable(object)) continue;
    object.damaged = object.stores;
    object.stores.clear();
  }
}

// Other materials for the same revision.
std::optional<Materials> OtherMaterials(const catalog::Inventory& inventory,
                                        const Materials& wanted) {
  const auto found = catalog::Find(inventory, wanted.revision, wanted.base.timeline);
  const auto* point = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr;
  if (point == nullptr) return std::nullopt;
  Materials other = MaterialsOf(inventory, *point);
  other.lease_ttl_default_seconds = wanted.lease_ttl_default_seconds;
  return other;
}

// Another keeper's snapshot stays if this one has archived its revision, so that the two are
// compared, unless they are known to differ.
void KeepOnly(const std::string& writer, const Contradiction& found,
              catalog::Inventory* inventory) {
  LeaveOut(
      [&](const catalog::Object& o) {
        return o.kind != catalog::Kind::kFull && *o.writer != writer;
      },
      inventory);
  const std::vector<catalog::Range> archived =
      catalog::Archived(catalog::PartsOf(*inventory, found.source.timeline).segments);
  LeaveOut(
      [&](const catalog::Object& o) {
        const bool differs = o.name == found.source.name && *found.segment.writer == writer;
        return *o.writer != writer && (differs || !catalog::Contains(archived, o.last_revision));
      },
      inventory);
}

// Once keepers are known to differ, segments of two are not joined. The one whose backups are
// nearest to the wanted revision stays, if they lead there.
void KeepOneKeeper(const Materials& tried, const Contradiction& found,
                   catalog::Inventory* inventory) {
  std::set<std::string> seen;
  for (auto segment = tried.segments.rbegin(); segment != tried.segments.rend(); ++segment) {
    if (!seen.insert(segment->writer).second) continue;
    catalog::Inventory alone = *inventory;
    KeepOnly(segment->writer, found, &alone);
    if (OtherMaterials(alone, tried).has_value())
      return KeepOnly(segment->writer, found, inventory);
  }
  KeepOnly(tried.base.writer, found, inventory);
}

void LeaveOutObject(const repository::Fetcher& fetcher, const catalog::Object& unusable,
                    ledger::Catalog* known) {
  // Of a block only some segments may be damaged, and only some needed.
  if (unusable.IsBlock()) {
    const absl::Status opened = fetcher.OpenBlock(unusable.name, known);
    if (!opened.ok()) fetcher.Warn(std::string(base::Message(opened)));
  }
  LeaveOut([&](const catalog::Object& o) { return o.FirstName() == unusable.FirstName(); },
           &known->inventory);
}

// Adds to an error where else to go.
absl::Status WithNearestPoint(const absl::Status& failure, const catalog::Inventory& inventory,
                              const Materials& wanted) {
  const catalog::Parts parts = catalog::PartsOf(inventory, wanted.base.timeline);
  int64_t nearest = 0;
  for (const catalog::Range& range :
       catalog::Restorable(parts.fulls, catalog::Archived(parts.segments))) {
    if (range.last < wanted.revision) nearest = range.last;
  }
  if (nearest == 0) return failure;
  return base::MakeStatus(failure.code(), "{}; the newest earlier revision without it is {}",
                          base::Message(failure), nearest);
}

}  // namespace

Materials MaterialsOf(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  Materials materials{
      .base = *point.base, .overlaps = OverlapsFor(inventory, point), .revision = point.revision};
  for (const catalog::Piece& piece : point.segments) materials.segments.push_back(*piece.segment);
  return materials;
}

absl::StatusOr<BuiltDb> BuildDb(base::Files& files, base::Clock& clock,
                                repository::Fetcher& fetcher, const Materials& materials,
                                const std::string& path, const BuildObserver& observer) {
  std::optional<Materials> other;
  std::optional<ledger::Catalog> known;
  bool in_doubt = !materials.base.suspect.empty();
  std::vector<std::string> notes;
  absl::Status first_failure;
  for (int attempt = 1;; ++attempt) {
    const Materials& tried = other.has_value() ? *other : materials;
    Builder builder(files, clock, fetcher, tried, path, observer);
    absl::StatusOr<BuiltDb> built = builder.Run();
    if (built.ok()) built->notes.insert(built->notes.begin(), notes.begin(), notes.end());
    const std::optional<Contradiction>& contradiction = builder.contradiction();
    if (built.ok() || (builder.unreadable() == nullptr && !contradiction.has_value())) return built;

    first_failure.Update(built.status());
    if (!known.has_value()) {
      absl::StatusOr<ledger::Catalog> loaded = fetcher.LoadCatalog();
      if (!loaded.ok()) return first_failure;  // which is what the user has to know
      known = *std::move(loaded);
      // Before anything is left out: without its sound snapshot, a sound revision looks suspect.
      in_doubt = in_doubt ||
                 !catalog::WhySuspect(known->inventory, materials.base.timeline, materials.revision)
                      .empty();
    }
    if (contradiction.has_value()) {
      KeepOneKeeper(tried, *contradiction, &known->inventory);
    } else {
      LeaveOutObject(fetcher, *builder.unreadable(), &*known);
    }
    other = OtherMaterials(known->inventory, materials);
    // A suspect snapshot stands in for a sound one only if the revision is in doubt itself, which
    // the user was told before the restore began.
    const bool suspect =
        other.has_value() && catalog::Suspects(known->inventory).MayBeWrong(other->base);
    if (!other.has_value() || (suspect && !in_doubt) || attempt == kAttemptsMax) {
      return WithNearestPoint(first_failure, known->inventory, materials);
    }
    notes.push_back(fmt::format(
        "{}; revision {} is built from {} and {} instead, with that snapshot's users and "
        "roles",
        base::Message(built.status()), materials.revision, other->base.name,
        text::Counted(other->segments.size(), "segment")));
    if (suspect) notes.back() += "; that snapshot is suspect";
    fetcher.Warn(notes.back());
  }
}

}  // namespace restore
