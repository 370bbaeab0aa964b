#include "ledger/repair.h"

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/checkpoint.h"
#include "ledger/heads.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"

namespace ledger {
namespace {

constexpr uint64_t kUsualChunkBytes = uint64_t{4} << 20;

// One log in one store.
class CopyRepair {
 public:
  CopyRepair(base::Clock& clock, const std::vector<ReadableStore>& stores, const StoredLog& log,
             const ReadableStore& target, LogWriter* own, uint64_t* written)
      : clock_(clock), stores_(stores), log_(log), target_(target), own_(own), written_(*written) {
    const auto copy = log.copies.find(target.name);
    if (copy != log.copies.end()) copy_ = copy->second;
  }

  absl::Status Run() {
    for (const ReadableStore& source : stores_) RETURN_IF_ERROR(CopyChunksFrom(source));
    if (own_ != nullptr) RETURN_IF_ERROR(FillFromOwnLog());
    for (const SeqRange& range : copy_.damaged) {
      if (!Uncovered(AboveFloor(range), copy_.intact).empty()) continue;
      RETURN_IF_ERROR(Remove(*target_.store, ChunkName(log_.place, range),
                             evidence::InOtherChunks{copy_.intact, log_.floor}, Soon()));
    }
    RETURN_IF_ERROR(RestoreDecisions());
    for (const ReadableStore& source : stores_) RETURN_IF_ERROR(CopyHeadFrom(source));
    if (own_ == nullptr || copy_.head.has_value()) return absl::OkStatus();
    ++written_;
    return own_->SignHead(target_.name, *target_.store, {}, Soon());
  }

 private:
  stores::Deadline Soon() const { return stores::Deadline::ForBytes(clock_, kUsualChunkBytes); }

  SeqRange AboveFloor(const SeqRange& range) const {
    return {std::max(range.first, log_.floor + 1), range.last};
  }

  absl::Status RestoreDecisions() {
    const auto write = [&](const SeqRange& range, const std::string& bytes) {
      copy_.decisions.push_back(range);
      ++written_;
      return PutOver(*target_.store, DecisionsName(log_.place, range), bytes, Soon());
    };
    for (const ReadableStore& source : stores_) {
      const LogCopy* const from = CopyIn(source);
      if (from == nullptr) continue;
      for (const SeqRange& range : from->decisions) {
        if (Uncovered(range, copy_.decisions).empty()) continue;
        ASSIGN_OR_RETURN(const std::string bytes,
                         stores::GetBytes(*source.store, DecisionsName(log_.place, range),
                                          kChunkBytesMax, Soon()));
        RETURN_IF_ERROR(write(range, bytes));
      }
    }
    if (own_ == nullptr) return absl::OkStatus();
    for (const SeqRange& run : log_.decisions) {
      for (SeqRange range : Uncovered(run, copy_.decisions)) {
        if (range.first <= own_->trimmed_seq() || range.last > own_->last_seq()) continue;
        ASSIGN_OR_RETURN(const std::string bytes, own_->ChunkFrom(&range));
        RETURN_IF_ERROR(write(range, bytes));
      }
    }
    return absl::OkStatus();
  }

  const LogCopy* CopyIn(const ReadableStore& source) const {
    const auto copy = log_.copies.find(source.name);
    return &source == &target_ || copy == log_.copies.end() ? nullptr : &copy->second;
  }

  absl::Status CopyChunksFrom(const ReadableStore& source) {
    const LogCopy* const from = CopyIn(source);
    if (from == nullptr) return absl::OkStatus();
    for (const SeqRange& range : from->intact) {
      if (Uncovered(range, copy_.intact).empty()) continue;
      ASSIGN_OR_RETURN(
          const std::string bytes,
          stores::GetBytes(*source.store, ChunkName(log_.place, range), kChunkBytesMax, Soon()));
      RETURN_IF_ERROR(Write(range, bytes));
    }
    return absl::OkStatus();
  }

  absl::Status FillFromOwnLog() {
    const SeqRange wanted = AboveFloor({own_->trimmed_seq() + 1, own_->last_seq()});
    for (SeqRange gap : Uncovered(wanted, copy_.intact)) {
      while (gap.first <= gap.last) {
        SeqRange range = gap;
        ASSIGN_OR_RETURN(const std::string bytes, own_->ChunkFrom(&range));
        RETURN_IF_ERROR(Write(range, bytes));
        gap.first = range.last + 1;
      }
    }
    return absl::OkStatus();
  }

  absl::Status Write(const SeqRange& range, const std::string& bytes) {
    const std::string name = ChunkName(log_.place, range);
    stores::Store& store = *target_.store;
    const bool replaces = std::erase(copy_.damaged, range) > 0;
    if (replaces && bytes.size() <= stores::kReplaceBytesMax) {
      RETURN_IF_ERROR(store.Replace(name, bytes, Soon()));
    } else {
      const stores::BytesContent content(bytes);
      RETURN_IF_ERROR(replaces ? Remove(store, name, evidence::Rewritten{content}, Soon())
                               : store.Put(name, content, Soon()));
    }
    RETURN_IF_ERROR(stores::VerifyObject(store, name, bytes.size(), base::Sha256(bytes), Soon()));
    copy_.intact.push_back(range);
    ++written_;
    return absl::OkStatus();
  }

  absl::Status CopyHeadFrom(const ReadableStore& source) {
    const LogCopy* const from = CopyIn(source);
    if (from == nullptr || !from->head.has_value()) return absl::OkStatus();
    if (copy_.head.has_value() && copy_.head->seq >= from->head->seq) return absl::OkStatus();
    // Under the name that this store's readers look at last.
    const std::string name =
        HeadName(log_.place, std::max(copy_.head_generation, from->head_generation));
    const auto get = [&](uint64_t generation) {
      return stores::GetBytes(*source.store, HeadName(log_.place, generation), kHeadBytesMax,
                              Soon());
    };
    ASSIGN_OR_RETURN(std::string bytes, get(from->head_generation));
    if (from->head_generation > 0 && bytes.find(from->head->sha256) == std::string::npos)
      bytes = get(0).value_or("");  // see WriteHead
    // A keeper that runs may have signed a later one since, of records that were not copied.
    if (bytes.find(from->head->sha256) == std::string::npos) {
      if (copy_.head.has_value()) return absl::OkStatus();
      return absl::AbortedError("the log grew while it was copied: run the command again");
    }
    RETURN_IF_ERROR(target_.store->Replace(name, bytes, Soon()));
    copy_.head = from->head;
    copy_.head_generation = std::max(copy_.head_generation, from->head_generation);
    ++written_;
    return absl::OkStatus();
  }

  base::Clock& clock_;
  const std::vector<ReadableStore>& stores_;
  const StoredLog& log_;
  const ReadableStore& target_;
  LogWriter* const own_;
  uint64_t& written_;
  LogCopy copy_;  // of the target, as it is by now
};

}  // namespace

absl::StatusOr<uint64_t> CopyCheckpoints(base::Clock& clock,
                                         const std::vector<ReadableStore>& stores,
                                         const Catalog& known, const ReadableStore& target) {
  const auto soon = [&] {
    return stores::Deadline::ForBytes(clock, known.checkpoint.objects * 256);
  };
  const auto get = [&](const ReadableStore& from,
                       const std::string& name) -> absl::StatusOr<std::string> {
    ASSIGN_OR_RETURN(std::string bytes,
                     stores::GetBytes(*from.store, name, kPackedBytesMax, soon()));
    const absl::Status checked = CheckCheckpoint(name, bytes, known.trusted);
    if (!checked.ok()) return absl::DataLossError(checked.message());
    return bytes;
  };

  uint64_t written = 0;
  for (const std::string& name : {known.checkpoint.name, known.checkpoint.parent}) {
    if (name.empty()) continue;
    absl::StatusOr<std::string> bytes = get(target, name);
    if (bytes.ok()) continue;
    if (StoreFailed(bytes.status())) return bytes.status();
    for (size_t source = 0; source < stores.size() && !bytes.ok(); ++source) {
      bytes = get(stores[source], name);
    }
    if (!bytes.ok()) {
      return base::MakeStatus(absl::StatusCode::kNotFound, "{} is intact in no store", name);
    }
    RETURN_IF_ERROR(PutOver(*target.store, name, *bytes, soon()));
    RETURN_IF_ERROR(get(target, name).status());
    ++written;
  }
  return written;
}

LogRepair RepairLogs(base::Clock& clock, const std::vector<ReadableStore>& stores,
                     const Catalog& known, const OwnLog& own_log) {
  LogRepair result;
  const std::string& cluster = known.inventory.cluster;
  const auto unreadable = [&](const ReadableStore& store) {
    return std::any_of(known.unreadable.begin(), known.unreadable.end(),
                       [&](const auto& one) { return one.first == store.name; });
  };
  for (const ReadableStore& store : stores) {
    if (unreadable(store) || known.stored_logs.empty()) continue;
    if (!known.store_ids.contains(store.name)) {
      const std::string seed = store.name + " " + std::to_string(clock.Wall().count());
      const auto id =
          EnsureStoreId(*store.store, cluster, seed, stores::Deadline::ForBytes(clock, 0));
      if (!id.ok()) result.failed.push_back({StoreIdName(cluster), store.name, id.status()});
      result.written += id.ok() ? 1U : 0U;
    }
    const absl::StatusOr<uint64_t> copied = CopyCheckpoints(clock, stores, known, store);
    result.written += copied.value_or(0);
    if (copied.ok() || absl::IsNotFound(copied.status())) continue;
    result.failed.push_back({CheckpointsFolder(cluster), store.name, copied.status()});
  }

  for (const StoredLog& log : known.stored_logs) {
    LogWriter* const own = own_log(log.place);
    for (const ReadableStore& store : stores) {
      if (unreadable(store)) continue;
      absl::Status status = CopyRepair(clock, stores, log, store, own, &result.written).Run();
      if (status.ok()) continue;
      result.failed.push_back({LogFolder(log.place), store.name, std::move(status)});
    }
  }
  return result;
}

}  // namespace ledger
