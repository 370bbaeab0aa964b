#include "restore/build.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <future>
#include <set>
#include <tuple>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <variant>

#include "absl/functional/function_ref.h"
#include "base/progress.h"
#include "base/status.h"
#include "bolt/db.h"
#include "capture/examine.h"
#include "catalog/breaks.h"
#include "catalog/plan.h"
#include "catalog/recordings.h"
#include "events/segment.h"
#include "events/state.h"
#include "ledger/copies.h"
#include "mvcc/key_value.h"
#include "restore/joins.h"
#include "restore/states.h"
#include "snapshot/live_records.h"
#include "snapshot/records.h"
#include "text/format.h"

namespace restore {
namespace {

// Segments that are fetched while one is replayed.
constexpr size_t kAhead = 8;
// So many sets of materials are tried for one revision.
constexpr int kAttemptsMax = 32;
// So many of them may be built in full and have another digest.
constexpr size_t kMismatchesMax = 6;

enum class Check { kDigest, kNone };

absl::StatusOr<uint64_t> StateOfView(const bolt::ReadTx& tx, int64_t revision) {
  events::LiveRows rows;
  RETURN_IF_ERROR(snapshot::ForEachRecord(tx, [&](const snapshot::KeyRecord& record) {
    rows.Apply(capture::ChangeOf(record));
    return absl::OkStatus();
  }));
  return rows.DigestAt(revision);
}

class Builder {
 public:
  Builder(base::Files& files, base::Clock& clock, repository::Fetcher& fetcher,
          const Materials& materials, std::string path, const BuildObserver& observer, Check check)
      : files_(files),
        clock_(clock),
        fetcher_(fetcher),
        materials_(materials),
        observer_(observer),
        check_(check),
        recorded_(materials.expected.state) {
    built_.path = std::move(path);
    built_.base = materials.base.name;
    built_.storage_version = *materials.base.storage_version;
    built_.unproven = check == Check::kNone;
    total_bytes_ = materials.base.plain_bytes;
    built_.rights_changed = RightsChanged(materials);
    for (const catalog::Object& segment : materials.segments) {
      built_.segments += std::max(1U, segment.segments);
      total_bytes_ += segment.plain_bytes;
    }
  }

  absl::StatusOr<BuiltDb> Run() {
    absl::Status status = RunSteps();
    if (status.ok()) return std::move(built_);
    // What is half made must not be found by anybody.
    const absl::Status removed =
        base::Exists(files_, built_.path) ? files_.Remove(built_.path) : absl::OkStatus();
    if (removed.ok()) return status;
    return base::Annotate(status, fmt::format("{} could not be removed ({}) after this failure",
                                              built_.path, base::Message(removed)));
  }

  // The object for lack of which Run failed; null: it was something else.
  const catalog::Object* unreadable() const { return unreadable_; }
  // Whether Run failed because the db had another digest than recorded().
  bool mismatch() const { return mismatch_; }
  uint64_t recorded() const { return recorded_; }

 private:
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
    for (const catalog::Object& segment : materials_.segments) fetcher_.Expect(segment);
    RETURN_IF_ERROR(Fetched(materials_.base, FetchBase()));
    built_.fetch_time = clock_.Monotonic() - began;
    if (check_ == Check::kDigest) RETURN_IF_ERROR(CheckBaseState());
    return ReplayAndCheck();
  }

  void TellFetched(uint64_t bytes) {
    progress_.At(bytes, total_bytes_);
    if (observer_.fetched) observer_.fetched(bytes, total_bytes_);
  }

  // Below its own revision and before segments without digests, it is all that can be checked.
  absl::Status CheckBaseState() {
    const catalog::Object& full = materials_.base;
    const bool only_check = materials_.segments.empty() ? materials_.revision < full.last_revision
                                                        : materials_.segments.back().run == 0;
    if (full.state == 0 || recorded_ != 0 || !only_check) return absl::OkStatus();
    ASSIGN_OR_RETURN(const auto db,
                     bolt::DB::Open(files_, built_.path, {.read_only = true}, clock_));
    return Compare(*db->BeginRead(), full.last_revision, full.state);
  }

  absl::Status CheckJoins(const bolt::ReadTx& built) {
    ASSIGN_OR_RETURN(const int64_t differs, FirstContradiction(built, fetcher_, materials_.joins));
    if (differs == 0) return absl::OkStatus();
    mismatch_ = true;
    return kUnproven.On(base::MakeStatus(
        absl::StatusCode::kDataLoss,
        "proof failed: two keepers have archived another revision {}, so the timeline has two "
        "histories, or a member had a wrong value",
        differs));
  }

  absl::Status CheckState(const bolt::ReadTx& built) {
    const uint64_t last_run = materials_.segments.empty() ? 0 : materials_.segments.back().run;
    const uint64_t wanted_run = materials_.expected.last_run;
    if (wanted_run != 0 && wanted_run != last_run) {
      mismatch_ = true;
      return kUnproven.On(base::MakeStatus(
          absl::StatusCode::kDataLoss,
          "proof failed: nothing shows that revision {} had this content at that time",
          materials_.revision));
    }
    if (recorded_ == 0 && materials_.revision == materials_.base.last_revision)
      recorded_ = materials_.base.state;
    if (recorded_ == 0 && last_run == 0) return CheckJoins(built);
    if (recorded_ == 0) {
      return kUnproven.On(base::MakeStatus(
          absl::StatusCode::kFailedPrecondition,
          "no proof: no keeper has recorded a digest of revision {}, since it was archived before "
          "the member's keys were read; `restore --unproven` restores it anyway",
          materials_.revision));
    }
    const absl::Status same = Compare(built, materials_.revision, recorded_);
    mismatch_ = kUnproven.IsOn(same);
    return same;
  }

  absl::Status Compare(const bolt::ReadTx& tx, int64_t revision, uint64_t recorded) {
    const base::Progress progress("checking");
    ASSIGN_OR_RETURN(const uint64_t state, StateOfView(tx, revision));
    if (state != recorded) {
      return kUnproven.On(base::MakeStatus(
          absl::StatusCode::kDataLoss,
          "proof failed: revision {} has the digest {:016x} if it is built from {} and {}, but "
          "was recorded with {:016x}",
          revision, state, materials_.base.name, text::Counted(built_.segments, "segment"),
          recorded));
    }
    built_.state_proof = StateProof{.revision = revision, .state = state};
    return absl::OkStatus();
  }

  absl::Status FetchBase() {
    return fetcher_.Fetch(materials_.base, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
      ASSIGN_OR_RETURN(auto file,
                       files_.Open(built_.path, {.write = true, .create = true, .truncate = true}));
      return std::make_unique<repository::OwnFileSink>(
          std::move(file), [this](uint64_t bytes) { TellFetched(bytes); });
    });
  }

  // Compares the base's HashKV with the newest one that the log states of it.
  absl::Status Prove(snapshot::Replay& replay) {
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
    return absl::OkStatus();
  }

  absl::Status ReplayAndCheck() {
    const base::Duration began = clock_.Monotonic();
    ASSIGN_OR_RETURN(const auto replay, snapshot::Replay::Open(files_, clock_, built_.path));
    if (replay->bounds().revision != materials_.base.last_revision ||
        replay->bounds().compact_revision != materials_.base.compact_revision) {
      return base::MakeStatus(
          absl::StatusCode::kDataLoss, "{} holds revisions {} to {}, and the log says {} to {}",
          materials_.base.name, replay->bounds().compact_revision, replay->bounds().revision,
          materials_.base.compact_revision, materials_.base.last_revision);
    }
    std::future<absl::Status> proven =
        std::async(std::launch::async, [&] { return Prove(*replay); });
    if (materials_.revision < replay->bounds().revision) {
      RETURN_IF_ERROR(
          replay->LeaveOutAfter(materials_.revision, materials_.lease_ttl_default_seconds));
    }
    RETURN_IF_ERROR(ReplaySegments(*replay));
    if (replay->bounds().revision != materials_.revision) {
      RETURN_IF_ERROR(proven.get());
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "the segments end at revision {}, before {}",
                              replay->bounds().revision, materials_.revision);
    }
    ASSIGN_OR_RETURN(std::unique_ptr<bolt::ReadTx> result, replay->Complete());
    const base::Duration replayed = clock_.Monotonic();
    built_.replay_time = replayed - began;

    // Both read every row, side by side. A snapshot that fails its own proof is no mismatch.
    const absl::Status same = check_ == Check::kDigest ? CheckState(*result) : absl::OkStatus();
    const absl::Status noted = NoteGuessedLeases(*result);
    result = nullptr;
    const absl::Status hashed = proven.get();
    mismatch_ = mismatch_ && hashed.ok();
    RETURN_IF_ERROR(hashed);
    RETURN_IF_ERROR(same);
    RETURN_IF_ERROR(noted);
    built_.proof_time = clock_.Monotonic() - replayed;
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
      while (next < materials_.segments.size() && coming.size() < kAhead) {
        const catalog::Object& segment = materials_.segments[next++];
        coming.push_back(std::async(std::launch::async,
                                    [this, &segment] { return fetcher_.FetchBytes(segment); }));
      }
    };
    for (const catalog::Object& segment : materials_.segments) {
      fetch_more();
      absl::StatusOr<std::string> bytes = coming.front().get();
      coming.pop_front();
      RETURN_IF_ERROR(Fetched(segment, bytes.status()));
      RETURN_IF_ERROR(base::Annotate(ReplaySegment(replay, segment, *bytes), segment.name));
      done += segment.plain_bytes;
      TellFetched(done);
      if (observer_.replayed) observer_.replayed(replay.stats().rows_added);
    }
    return absl::OkStatus();
  }

  absl::Status ReplaySegment(snapshot::Replay& replay, const catalog::Object& segment,
                             std::string_view bytes) {
    const int64_t before = replay.bounds().revision;
    std::unordered_set<int64_t> leases;
    std::string tombstone;
    const uint64_t wanted_run = materials_.expected.last_run;
    const bool is_of_wanted_run = wanted_run == 0 || wanted_run == segment.run;
    const auto cut = materials_.cut_at.find(segment.name);
    const int64_t last = cut == materials_.cut_at.end() ? materials_.revision : cut->second;
    ASSIGN_OR_RETURN(
        const events::SegmentFacts facts,
        events::ReadSegment(bytes, [&](const events::RevisionView& revision) -> absl::Status {
          if (revision.revision > last || revision.revision <= replay.bounds().revision) {
            return absl::OkStatus();
          }
          if (revision.revision == materials_.revision && recorded_ == 0 && is_of_wanted_run)
            recorded_ = revision.state;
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
      if (lease.revision > last) continue;
      if (lease.revision > before) {
        RETURN_IF_ERROR(replay.GrantLease(lease.id, lease.ttl_seconds));
        guessed_leases_.erase(lease.id);
      }
      ttl_of_[lease.id] = lease.ttl_seconds;
    }
    for (const int64_t id : leases) {
      const int64_t ttl = ttl_of_[id];
      const uint64_t added = replay.stats().leases_added;
      RETURN_IF_ERROR(replay.EnsureLease(id, ttl > 0 ? ttl : materials_.lease_ttl_default_seconds));
      if (ttl <= 0 && replay.stats().leases_added > added) guessed_leases_.insert(id);
    }
    return absl::OkStatus();
  }

  // The digest does not cover TTLs.
  absl::Status NoteGuessedLeases(const bolt::ReadTx& db) {
    if (guessed_leases_.empty()) return absl::OkStatus();
    uint64_t keys = 0;
    RETURN_IF_ERROR(snapshot::ForEachLiveKey(
        db, materials_.revision,
        [&](const mvcc::KeyValue& kv) { keys += guessed_leases_.count(kv.lease); }));
    if (keys > 0) {
      built_.notes.push_back(
          fmt::format("keys whose lease's TTL is not in the backups: {}. They expire after {} s "
                      "unless it is renewed; `lease_ttl_default` sets that",
                      keys, materials_.lease_ttl_default_seconds));
    }
    return absl::OkStatus();
  }

  base::Files& files_;
  base::Clock& clock_;
  repository::Fetcher& fetcher_;
  const Materials& materials_;
  const BuildObserver& observer_;
  const Check check_;
  base::Progress progress_{"fetching"};
  uint64_t recorded_;  // the digest of the revision wanted; 0: none is known yet
  bool mismatch_ = false;
  uint64_t total_bytes_ = 0;
  std::unordered_map<int64_t, int64_t> ttl_of_;  // 0: unknown
  std::unordered_set<int64_t> guessed_leases_;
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

// Other materials for the same state.
Materials MaterialsLike(const Materials& wanted, const catalog::Inventory& inventory,
                        catalog::RestorePoint point) {
  point.expected = wanted.expected;
  point.rights = wanted.rights;
  Materials other = MaterialsOf(inventory, point);
  other.lease_ttl_default_seconds = wanted.lease_ttl_default_seconds;
  return other;
}

std::optional<Materials> ByRevisions(const catalog::Inventory& inventory, const Materials& wanted) {
  const auto found = catalog::Find(inventory, wanted.revision, wanted.base.timeline);
  const auto* point = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr;
  if (point == nullptr) return std::nullopt;
  return MaterialsLike(wanted, inventory, *point);
}

std::vector<std::string> NamesIn(const Materials& materials) {
  std::vector<std::string> names = {materials.base.name};
  for (const catalog::Object& segment : materials.segments) names.push_back(segment.name);
  return names;
}

// A snapshot of any timeline that holds the wanted revision: one that a run links with the wanted
// state, or else the first that was taken since.
const catalog::Object* NextHolder(const catalog::Inventory& inventory, RecordedStates& states,
                                  const Materials& wanted,
                                  const std::set<std::vector<std::string>>& failed) {
  std::vector<catalog::Recording> runs =
      catalog::RecordingsOf(catalog::PartsOf(inventory, wanted.base.timeline));
  std::erase_if(runs, [&](const catalog::Recording& run) {
    return states.At(run, wanted.revision) != wanted.expected.state;
  });
  const catalog::Time since =
      catalog::BeganAt(wanted.segments.empty() ? wanted.base : wanted.segments.back());
  const auto order = [&](const catalog::Object& full) {
    const bool linked = std::ranges::any_of(runs, [&](const catalog::Recording& run) {
      return full.state != 0 && states.At(run, full.last_revision) == full.state;
    });
    return std::tuple(!linked, catalog::BeganAt(full) < since, catalog::BeganAt(full));
  };
  const catalog::Object* next = nullptr;
  for (const catalog::Object& one : inventory.objects) {
    if (one.kind == catalog::Kind::kFull && catalog::Usable(one) &&
        one.compact_revision <= wanted.revision && wanted.revision < one.last_revision &&
        !failed.contains({one.name}) && (next == nullptr || order(one) < order(*next))) {
      next = &one;
    }
  }
  return next;
}

// Where the recorded digests lead to materials that have failed, their snapshot is left out.
std::optional<Materials> ByDigests(repository::Fetcher& fetcher, const Materials& wanted,
                                   const std::set<std::vector<std::string>>& failed,
                                   catalog::Inventory* inventory) {
  RecordedStates states(*inventory, fetcher);
  // Runs without digests may lead to many snapshots of another history, and use up all attempts.
  if (failed.size() == 2 && wanted.expected.last_run == 0) {
    if (const catalog::Object* holder = NextHolder(*inventory, states, wanted, failed)) {
      return MaterialsLike(
          wanted, *inventory,
          {.timeline = holder->timeline, .base = holder, .revision = wanted.revision});
    }
  }
  while (const std::optional<catalog::RestorePoint> point =
             states.Trace(wanted.base.timeline, wanted.revision, wanted.expected.state,
                          wanted.expected.last_run)) {
    Materials other = MaterialsLike(wanted, *inventory, *point);
    if (!failed.contains(NamesIn(other))) return other;
    LeaveOut([&](const catalog::Object& o) { return &o == point->base; }, inventory);
  }
  return std::nullopt;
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

absl::StatusOr<BuiltDb> BuildFromAny(base::Files& files, base::Clock& clock,
                                     repository::Fetcher& fetcher, Materials wanted,
                                     const std::string& path, const BuildObserver& observer,
                                     Check check) {
  std::optional<Materials> other;
  std::optional<ledger::Catalog> known;
  bool in_doubt = !wanted.base.suspect.empty();
  std::set<std::vector<std::string>> mismatches;
  std::vector<std::string> notes;
  absl::Status first_failure;
  for (int attempt = 1;; ++attempt) {
    const Materials& tried = other.has_value() ? *other : wanted;
    Builder builder(files, clock, fetcher, tried, path, observer, check);
    absl::StatusOr<BuiltDb> built = builder.Run();
    if (built.ok()) built->notes.insert(built->notes.begin(), notes.begin(), notes.end());
    if (built.ok() || (builder.unreadable() == nullptr && !builder.mismatch())) return built;

    first_failure.Update(built.status());
    if (!known.has_value()) {
      absl::StatusOr<ledger::Catalog> loaded = fetcher.LoadCatalog();
      if (!loaded.ok()) return first_failure;  // which is what the user has to know
      known = *std::move(loaded);
      // Before anything is left out: without its sound snapshot, a sound revision looks suspect.
      in_doubt =
          in_doubt ||
          !catalog::WhySuspect(known->inventory, wanted.base.timeline, wanted.revision).empty();
    }
    // Other materials must not lead to another history.
    wanted.expected.state = builder.recorded();
    if (builder.mismatch()) {
      mismatches.insert(NamesIn(tried));
    } else {
      LeaveOutObject(fetcher, *builder.unreadable(), &*known);
    }
    other = mismatches.empty() ? ByRevisions(known->inventory, wanted)
                               : ByDigests(fetcher, wanted, mismatches, &known->inventory);
    // A suspect snapshot stands in for a sound one only if the revision is in doubt itself, which
    // the user was told before the restore began.
    const bool suspect =
        other.has_value() && catalog::Suspects(known->inventory).MayBeWrong(other->base);
    if (!other.has_value() || (suspect && !in_doubt && mismatches.empty()) ||
        attempt == kAttemptsMax || mismatches.size() == kMismatchesMax) {
      if (!kUnproven.IsOn(first_failure))
        return WithNearestPoint(first_failure, known->inventory, wanted);
      return kUnproven.On(base::MakeStatus(
          first_failure.code(),
          "{}; no other backups give that state, and `restore --unproven` restores it anyway",
          base::Message(first_failure)));
    }
    notes.push_back(fmt::format(
        "{}; revision {} is built from {} and {} instead, with that snapshot's users and "
        "roles",
        builder.mismatch() ? "the planned backups are not all of the wanted history"
                           : base::Message(built.status()),
        wanted.revision, other->base.name, text::Counted(other->segments.size(), "segment")));
    if (suspect) notes.back() += "; that snapshot is suspect";
    fetcher.Warn(notes.back());
  }
}

}  // namespace

Materials MaterialsOf(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  Materials materials{.base = *point.base,
                      .revision = point.revision,
                      .expected = point.expected,
                      .rights = point.rights};
  for (const catalog::Piece& piece : point.segments) {
    materials.segments.push_back(*piece.segment);
    if (piece.last < std::min(piece.segment->last_revision, point.revision))
      materials.cut_at[piece.segment->name] = piece.last;
  }
  materials.joins = SegmentsAtJoins(inventory, point);
  if (materials.expected.state == 0 && materials.expected.last_run == 0 &&
      !point.segments.empty()) {
    materials.expected.state =
        catalog::StateInCatalog(inventory, materials.segments.back(), point.revision);
  }
  return materials;
}

bool BuiltDb::IsExact() const {
  if (unproven || (!state_proof.has_value() && !proof.has_value())) return false;
  return segments == 0 || (state_proof.has_value() && state_proof->revision == bounds.revision);
}

std::string BuiltDb::ProofText() const {
  if (unproven) return "NONE: restored because of --unproven";
  if (!state_proof.has_value() && !proof.has_value())
    return "NONE: these backups record neither a digest nor a HashKV";
  const std::string matches =
      state_proof.has_value()
          ? fmt::format("matches at rev {} (digest {:016x} of all keys{})", state_proof->revision,
                        state_proof->state,
                        state_proof->revision == bounds.revision ? "" : " of the snapshot")
          : fmt::format("matches at rev {} (HashKV {:08x} of the snapshot, compact {})",
                        proof->revision, proof->hash, proof->compact_revision);
  if (IsExact()) return matches;
  return fmt::format("{}; only the snapshot was checked: the segments up to rev {} have no digests",
                     matches, bounds.revision);
}

absl::StatusOr<VerifiedDb> BuildDb(base::Files& files, base::Clock& clock,
                                   repository::Fetcher& fetcher, const Materials& materials,
                                   const std::string& path, const BuildObserver& observer) {
  ASSIGN_OR_RETURN(BuiltDb built,
                   BuildFromAny(files, clock, fetcher, materials, path, observer, Check::kDigest));
  return VerifiedDb(std::move(built));
}

absl::StatusOr<BuiltDb> BuildUnproven(base::Files& files, base::Clock& clock,
                                      repository::Fetcher& fetcher, const Materials& materials,
                                      const std::string& path, const BuildObserver& observer) {
  absl::StatusOr<BuiltDb> built =
      BuildFromAny(files, clock, fetcher, materials, path, observer, Check::kDigest);
  if (!kUnproven.IsOn(built.status())) return built;
  return BuildFromAny(files, clock, fetcher, materials, path, observer, Check::kNone);
}

absl::StatusOr<uint64_t> StateOfDb(base::Files& files, base::Clock& clock, const std::string& path,
                                   int64_t revision) {
  ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(files, path, {.read_only = true}, clock));
  return StateOfView(*db->BeginRead(), revision);
}

bool RightsChanged(const Materials& materials) {
  // A revert lowers the number.
  const auto differ = [&](uint64_t rights) {
    return rights != 0 && materials.base.rights != 0 && rights != materials.base.rights;
  };
  return differ(materials.rights) ||
         std::ranges::any_of(materials.segments, differ, &catalog::Object::rights);
}

absl::Status CheckFitToServe(const BuiltDb& built) {
  if (!built.state_proof.has_value() && !built.proof.has_value()) {
    return kUnproven.On(base::MakeStatus(
        absl::StatusCode::kFailedPrecondition,
        "no proof: the log records no HashKV of {}; --unproven restores it anyway", built.base));
  }
  if (!built.rights_changed) return absl::OkStatus();
  return kUnproven.On(base::MakeStatus(
      absl::StatusCode::kFailedPrecondition,
      "users or roles changed between the snapshot {} and revision {}, or before a keeper's "
      "next look. It would get the snapshot's: add --unproven, and check them before clients "
      "connect",
      built.base, built.bounds.revision));
}

}  // namespace restore
