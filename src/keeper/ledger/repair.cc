#include "ledger/repair.h"

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/names.h"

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
      if (!Uncovered(range, copy_.intact).empty()) continue;
      RETURN_IF_ERROR(target_.store->Delete(ChunkName(log_.place, range), Soon()));
    }
    for (const ReadableStore& source : stores_) RETURN_IF_ERROR(CopyHeadFrom(source));
    if (own_ == nullptr || copy_.head.has_value()) return absl::OkStatus();
    ++written_;
    return own_->SignHead(target_.name, *target_.store, {}, Soon());
  }

 private:
  stores::Deadline Soon() const { return stores::Deadline::ForBytes(clock_, kUsualChunkBytes); }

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
    for (SeqRange gap : Uncovered({1, own_->last_seq()}, copy_.intact)) {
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
      if (replaces) RETURN_IF_ERROR(store.Delete(name, Soon()));
      RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), Soon()));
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
    const std::string name = HeadName(log_.place);
    ASSIGN_OR_RETURN(const std::string bytes,
                     stores::GetBytes(*source.store, name, kHeadBytesMax, Soon()));
    // A keeper that runs may have signed a later one since, of records that were not copied.
    if (bytes.find(from->head->sha256) == std::string::npos) {
      if (copy_.head.has_value()) return absl::OkStatus();
      return absl::AbortedError("the log grew while it was copied: run the command again");
    }
    RETURN_IF_ERROR(target_.store->Replace(name, bytes, Soon()));
    copy_.head = from->head;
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

LogRepair RepairLogs(base::Clock& clock, const std::vector<ReadableStore>& stores,
                     const Catalog& known, const OwnLog& own_log) {
  LogRepair result;
  for (const StoredLog& log : known.stored_logs) {
    LogWriter* const own = own_log(log.place);
    for (const ReadableStore& store : stores) {
      const bool unreadable = std::any_of(known.unreadable.begin(), known.unreadable.end(),
                                          [&](const auto& one) { return one.first == store.name; });
      if (unreadable) continue;
      absl::Status status = CopyRepair(clock, stores, log, store, own, &result.written).Run();
      if (status.ok()) continue;
      result.failed.push_back({LogFolder(log.place), store.name, std::move(status)});
    }
  }
  return result;
}

}  // namespace ledger
