#include "maintenance/mirror.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/status.h"
#include "ledger/heads.h"
#include "ledger/log.h"
#include "ledger/log_reader.h"
#include "ledger/names.h"
#include "ledger/signed.h"
#include "maintenance/scratch.h"
#include "repository/kit_folder.h"
#include "repository/setup_records.h"
#include "repository/store_contents.h"
#include "stores/content.h"

namespace maintenance {
namespace {

// Larger objects go through a file, one at a time.
constexpr uint64_t kMirroredInMemoryMax = uint64_t{2} << 20;
// A keeper that runs merges chunks and rolls up segments meanwhile.
constexpr int kMirrorPassesMax = 5;

// The place of the log whose head has that name.
std::optional<ledger::Place> PlaceOfHead(const std::string& name) {
  const std::optional<ledger::Place> place = ledger::Place::OfName(name);
  return place.has_value() && name.starts_with(ledger::LogFolder(*place)) &&
                 ledger::HeadGeneration(name).has_value()
             ? place
             : std::nullopt;
}

// Whose signature it has does not matter here. A damaged one comes first.
std::pair<uint64_t, catalog::Time> OrderOfHead(const ledger::Place& place,
                                               const std::string& bytes) {
  const std::optional<vault::VerifyingKey> key = ledger::KeyNamedBy(bytes);
  const auto head =
      ledger::DecodeHead(place, bytes, key.has_value() ? ledger::Trusted{*key} : ledger::Trusted());
  return head.ok() ? std::pair(head->seq, head->at) : std::pair(uint64_t{0}, catalog::Time(0));
}

// Nothing arrives before what it speaks of. The id comes first: it says whose copy this is.
int StageOfMirror(const std::string& cluster, const std::string& name) {
  if (name == ledger::StoreIdName(cluster)) return 0;
  if (ledger::GenerationOf(name).has_value()) return 4;
  if (name.ends_with(".jsonl")) return 3;
  return ledger::ObjectOfSidecar(name).has_value() ? 2 : 1;
}

class Mirrorer {
 public:
  Mirrorer(const repository::Repository& backups, stores::Store& from, stores::Store& to,
           const std::function<void(uint64_t, uint64_t)>& on_progress)
      : backups_(backups), from_(from), to_(to), on_progress_(on_progress) {}

  absl::StatusOr<Mirrored> Run() {
    ASSIGN_OR_RETURN(std::vector<stores::ObjectInfo> objects, List(from_));
    for (int passes = 1;; ++passes) {
      // Before the listing that counts, so that no head speaks of more than is copied.
      ASSIGN_OR_RETURN(const auto heads, ReadHeads(objects));
      ASSIGN_OR_RETURN(objects, List(from_));
      ASSIGN_OR_RETURN(const bool whole, CopyLacking(objects));
      if (!whole && passes < kMirrorPassesMax) continue;
      RETURN_IF_ERROR(WriteHeads(heads));
      const base::MutexLock lock(mutex_);
      return done_;
    }
  }

 private:
  using Heads = std::vector<std::pair<std::string, std::optional<std::string>>>;  // names and bytes

  absl::StatusOr<std::vector<stores::ObjectInfo>> List(stores::Store& store) const {
    return repository::ObjectsOfCluster(store, backups_.cluster().name, backups_.Deadlines());
  }

  stores::Store& Wider() const {
    return from_.traits().parallel_calls > to_.traits().parallel_calls ? from_ : to_;
  }

  absl::StatusOr<std::optional<std::string>> ReadHead(stores::Store& store,
                                                      const std::string& name) const {
    auto bytes = stores::GetBytes(store, name, stores::kReplaceBytesMax, backups_.Deadlines()());
    if (absl::IsNotFound(bytes.status())) return std::optional<std::string>();
    RETURN_IF_ERROR(bytes.status());
    return std::optional(*std::move(bytes));
  }

  absl::StatusOr<Heads> ReadHeads(const std::vector<stores::ObjectInfo>& objects) const {
    Heads heads;
    for (const stores::ObjectInfo& object : objects) {
      if (PlaceOfHead(object.name).has_value()) heads.emplace_back(object.name, std::nullopt);
    }
    RETURN_IF_ERROR(stores::ForEachInParallel(from_, heads.size(), [&](size_t i) -> absl::Status {
      ASSIGN_OR_RETURN(heads[i].second, ReadHead(from_, heads[i].first));
      return absl::OkStatus();
    }));
    return heads;
  }

  absl::Status WriteHeads(const Heads& heads) const {
    return stores::ForEachInParallel(to_, heads.size(), [&](size_t i) -> absl::Status {
      const std::string& name = heads[i].first;
      const ledger::Place place = *PlaceOfHead(name);
      const std::optional<std::string>& head = heads[i].second;
      ASSIGN_OR_RETURN(const std::optional<std::string> there, ReadHead(to_, name));
      if (!head.has_value() ||
          (there.has_value() && OrderOfHead(place, *head) <= OrderOfHead(place, *there))) {
        return absl::OkStatus();
      }
      const absl::Status replaced = to_.Replace(name, *head, backups_.Deadlines()());
      // A write-once bucket keeps the first head. Readers accept records beyond it.
      return absl::IsAlreadyExists(replaced) ? absl::OkStatus() : replaced;
    });
  }

  // Returns false if an object had gone before it was read.
  absl::StatusOr<bool> CopyLacking(const std::vector<stores::ObjectInfo>& objects) {
    const std::string& cluster = backups_.cluster().name;
    ASSIGN_OR_RETURN(std::vector<stores::ObjectInfo> there, List(to_));
    std::ranges::sort(there, {}, &stores::ObjectInfo::name);
    std::map<std::pair<int, bool>, std::vector<const stores::ObjectInfo*>> batches;
    uint64_t bytes = 0;
    for (const stores::ObjectInfo& object : objects) {
      if (PlaceOfHead(object.name).has_value() ||
          object.name.starts_with(repository::OtherStoresPrefix(cluster)) ||
          std::ranges::binary_search(there, object.name, {}, &stores::ObjectInfo::name)) {
        continue;
      }
      batches[{StageOfMirror(cluster, object.name), object.bytes > kMirroredInMemoryMax}].push_back(
          &object);
      bytes += object.bytes;
    }
    {
      const base::MutexLock lock(mutex_);
      total_bytes_ = done_.bytes + bytes;
      whole_ = true;
    }
    for (const auto& batch : batches) {
      const std::vector<const stores::ObjectInfo*>& all = batch.second;
      const auto copy = [&](size_t i) { return Copy(*all[i]); };
      for (size_t i = 0; batch.first.second && i < all.size(); ++i) RETURN_IF_ERROR(copy(i));
      if (!batch.first.second)
        RETURN_IF_ERROR(stores::ForEachInParallel(Wider(), all.size(), copy));
    }
    const base::MutexLock lock(mutex_);
    return whole_;
  }

  absl::Status Copy(const stores::ObjectInfo& object) {
    const absl::Status copied =
        object.bytes > kMirroredInMemoryMax ? CopyThroughFile(object) : CopyInMemory(object);
    const base::MutexLock lock(mutex_);
    whole_ = whole_ && !absl::IsNotFound(copied);
    // A keeper that has moved may have written that name since.
    if (absl::IsNotFound(copied) || absl::IsAlreadyExists(copied)) return absl::OkStatus();
    RETURN_IF_ERROR(base::Annotate(copied, "cannot copy " + object.name));
    ++done_.objects;
    done_.bytes += object.bytes;
    if (on_progress_) on_progress_(done_.bytes, total_bytes_);
    return absl::OkStatus();
  }

  stores::Deadline DeadlineFor(const stores::ObjectInfo& object) const {
    return stores::Deadline::ForBytes(backups_.env().clock, object.bytes);
  }

  absl::Status Put(const stores::ObjectInfo& object, const stores::Content& content) const {
    absl::Status put = to_.Put(object.name, content, DeadlineFor(object));
    if (put.ok())
      put = stores::ConfirmWritten(to_, object.name, content.bytes(), DeadlineFor(object));
    // That code is for an original that has gone.
    return absl::IsNotFound(put) ? absl::FailedPreconditionError(put.message()) : put;
  }

  absl::Status CopyInMemory(const stores::ObjectInfo& object) const {
    ASSIGN_OR_RETURN(
        const std::string bytes,
        stores::GetBytes(from_, object.name, kMirroredInMemoryMax, DeadlineFor(object)));
    return Put(object, stores::BytesContent(bytes));
  }

  absl::Status CopyThroughFile(const stores::ObjectInfo& object) const {
    ASSIGN_OR_RETURN(const auto folder,
                     ScratchFolder::Make(backups_.env(), backups_.config().state_dir));
    ASSIGN_OR_RETURN(const auto file,
                     backups_.env().files.Open(base::JoinPath(folder->path(), "object"),
                                               {.write = true, .create = true}));
    vault::FileSink to_file(*file);
    vault::HashingSink hashing(to_file);
    RETURN_IF_ERROR(from_.Get(object.name, 0, stores::kToTheEnd, hashing, DeadlineFor(object)));
    RETURN_IF_ERROR(hashing.Finish());
    return Put(object, stores::FileContent(*file, hashing.bytes(), hashing.digest()));
  }

  const repository::Repository& backups_;
  stores::Store& from_;
  stores::Store& to_;
  const std::function<void(uint64_t, uint64_t)>& on_progress_;
  base::Mutex mutex_;
  Mirrored done_ ABSL_GUARDED_BY(mutex_);
  uint64_t total_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  bool whole_ ABSL_GUARDED_BY(mutex_) = true;
};

absl::StatusOr<base::Digest> DigestIn(stores::Store& store, const stores::ObjectInfo& object,
                                      const base::Clock& clock) {
  vault::NullSink nowhere;
  vault::HashingSink hashing(nowhere);
  RETURN_IF_ERROR(store.Get(object.name, 0, stores::kToTheEnd, hashing,
                            stores::Deadline::ForBytes(clock, object.bytes)));
  RETURN_IF_ERROR(hashing.Finish());
  return hashing.digest();
}

// False if one of them has been pruned since it was listed.
absl::StatusOr<bool> BytesDiffer(stores::Store& from, stores::Store& to,
                                 const stores::ObjectInfo& object, const base::Clock& clock) {
  const absl::StatusOr<base::Digest> original = DigestIn(from, object, clock);
  const absl::StatusOr<base::Digest> copy = original.ok() ? DigestIn(to, object, clock) : original;
  if (absl::IsNotFound(copy.status())) return false;
  RETURN_IF_ERROR(base::Annotate(copy.status(), "cannot compare the copies of " + object.name));
  return *original != *copy;
}

}  // namespace

absl::StatusOr<Mirrored> Mirror(const repository::Repository& backups, stores::Store& from,
                                stores::Store& to,
                                const std::function<void(uint64_t, uint64_t)>& on_progress) {
  return Mirrorer(backups, from, to, on_progress).Run();
}

absl::StatusOr<std::vector<std::string>> CopiesThatDiffer(const repository::Repository& backups,
                                                          stores::Store& from, stores::Store& to) {
  const std::string& cluster = backups.cluster().name;
  std::vector<std::string> names;
  ASSIGN_OR_RETURN(auto copies, repository::ObjectsOfCluster(to, cluster, backups.Deadlines()));
  if (copies.empty()) return names;
  std::ranges::sort(copies, {}, &stores::ObjectInfo::name);
  ASSIGN_OR_RETURN(const auto originals,
                   repository::ObjectsOfCluster(from, cluster, backups.Deadlines()));
  std::vector<const stores::ObjectInfo*> of_one_size;
  for (const stores::ObjectInfo& object : originals) {
    // Keepers rewrite these.
    const bool is_note = object.name.find('=') < object.name.find('/') &&
                         !object.name.starts_with(repository::KitFolderName(cluster));
    if (is_note || PlaceOfHead(object.name).has_value()) continue;
    const auto copy = std::ranges::lower_bound(copies, object.name, {}, &stores::ObjectInfo::name);
    if (copy == copies.end() || copy->name != object.name) continue;
    if (copy->bytes == object.bytes) {
      of_one_size.push_back(&object);
    } else {
      names.push_back(object.name);
    }
  }
  base::Mutex mutex;
  const auto compare = [&](size_t i) -> absl::Status {
    ASSIGN_OR_RETURN(const bool differ,
                     BytesDiffer(from, to, *of_one_size[i], backups.env().clock));
    const base::MutexLock lock(mutex);
    if (differ) names.push_back(of_one_size[i]->name);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(stores::ForEachInParallel(to, of_one_size.size(), compare));
  std::ranges::sort(names);
  return names;
}

}  // namespace maintenance
