#include "imports/import.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/bulk_writer.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/cpus.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "capture/examine.h"
#include "depot/depot.h"
#include "depot/sealed_file.h"
#include "ledger/log.h"
#include "maintenance/scratch.h"
#include "repository/notes.h"
#include "repository/repository.h"
#include "vault/stream.h"

namespace imports {
namespace {

constexpr base::Duration kCopiedTogether = std::chrono::minutes(10);
constexpr size_t kUnpackPieceBytes = size_t{256} << 10;

absl::Status UnpackFailure(archive* reader) {
  const char* why = ::archive_error_string(reader);
  return base::MakeStatus(absl::StatusCode::kDataLoss, "cannot be unpacked: {}",
                          why == nullptr ? "it is damaged" : why);
}

absl::Status UnpackEntry(archive* reader, vault::Sink& out) {
  std::vector<char> piece(kUnpackPieceBytes);
  for (uint64_t bytes = 0; bytes <= kImportBytesMax;) {
    const la_ssize_t n = ::archive_read_data(reader, piece.data(), piece.size());
    if (n < 0) return UnpackFailure(reader);
    if (n == 0) return absl::OkStatus();
    RETURN_IF_ERROR(out.Write({piece.data(), static_cast<size_t>(n)}));
    bytes += static_cast<uint64_t>(n);
  }
  return absl::InvalidArgumentError("is larger than 128 GiB");
}

// Writes a snapshot to a scratch file, to be examined, and passes it on to be sealed. Does not
// finish `sealing`.
class ImportedCopy final : public vault::Sink {
 public:
  ImportedCopy(base::File& file, vault::Sink& sealing)
      : writer_(file, base::Durability::kScratch), sealing_(sealing) {}
  absl::Status Write(std::string_view data) override {
    RETURN_IF_ERROR(sealing_.Write(data));
    return writer_.Write(data);
  }
  absl::Status Finish() override { return writer_.Flush(); }

 private:
  base::BulkWriter writer_;
  vault::Sink& sealing_;
};

// Writes the one file that `path` is or holds.
absl::Status UnpackSnapshot(const std::string& path, vault::Sink& out) {
  const std::unique_ptr<archive, decltype(&::archive_read_free)> reader(::archive_read_new(),
                                                                        &::archive_read_free);
  CHECK(reader != nullptr);
  ::archive_read_support_filter_gzip(reader.get());
  ::archive_read_support_filter_zstd(reader.get());
  // Not the seekable reader: it looks for a zip at the end, where a db may hold anybody's value.
  ::archive_read_support_format_zip_streamable(reader.get());
  ::archive_read_support_format_raw(reader.get());
  if (::archive_read_open_filename(reader.get(), path.c_str(), kUnpackPieceBytes) != ARCHIVE_OK) {
    return UnpackFailure(reader.get());
  }
  bool found = false;
  while (true) {
    archive_entry* entry = nullptr;
    const int next = ::archive_read_next_header(reader.get(), &entry);
    if (next == ARCHIVE_EOF) break;
    if (next < ARCHIVE_WARN) return UnpackFailure(reader.get());
    if (::archive_entry_filetype(entry) == AE_IFDIR) continue;
    if (found)
      return absl::InvalidArgumentError("holds several files: unzip it and name the snapshots");
    found = true;
    RETURN_IF_ERROR(UnpackEntry(reader.get(), out));
  }
  return found ? out.Finish() : absl::DataLossError("holds no file");
}

catalog::Object ImportedObject(const ledger::Place& place, const capture::Examination& examined,
                               catalog::Time taken_at, catalog::Time now, bool encrypted) {
  catalog::Object object;
  object.kind = catalog::Kind::kFull;
  object.timeline = place.timeline;
  object.writer = place.writer;
  object.last_revision = examined.bounds.revision;
  object.first_revision = std::max(int64_t{1}, examined.bounds.compact_revision);
  object.compact_revision = examined.bounds.compact_revision;
  object.name = fmt::format("{}/fulls/{:016x}-{}-0.db.zst{}", place.Folder(), object.last_revision,
                            base::CompactUtc(taken_at), encrypted ? ".age" : "");
  object.first_seen = object.last_seen = {.from = taken_at, .to = taken_at};
  object.storage_version = examined.storage_version;
  object.keeper_version = ENGRAM_VERSION;
  object.state = examined.states.At(object.last_revision);
  object.rights = examined.rights;
  object.key_count = examined.key_count;
  object.prefix_counts = examined.prefix_counts;
  object.encryptions = examined.encryptions;
  object.proofs.push_back({.method = catalog::Proof::Method::kHashOfFile,
                           .to = examined.hash.hash_revision,
                           .compact_revision = std::max(int64_t{0}, examined.hash.compact_revision),
                           .hash = examined.hash.hash,
                           .at = now});
  return object;
}

// The snapshot that every store has intact and that `is_wanted`; null if there is none.
const catalog::Object* FindImported(const catalog::Inventory& known, const config::Cluster& cluster,
                                    absl::FunctionRef<bool(const catalog::Object&)> is_wanted) {
  for (const catalog::Object& object : known.objects) {
    if (object.kind != catalog::Kind::kFull || !is_wanted(object)) continue;
    const auto has = [&](const std::string& store) {
      return object.stores.contains(store) && !object.damaged.contains(store);
    };
    if (object.Available() && std::ranges::all_of(cluster.stores, has)) return &object;
  }
  return nullptr;
}

const catalog::Object* FindImported(const catalog::Inventory& known, const config::Cluster& cluster,
                                    const base::Digest& plain_sha256) {
  const std::string hex = base::DigestToHex(plain_sha256);
  return FindImported(known, cluster,
                      [&](const catalog::Object& object) { return object.plain_sha256 == hex; });
}

}  // namespace

std::string ImportedName(const std::string& cluster) { return cluster + "-imported"; }

void OrderImportsByTime(catalog::Inventory* inventory) {
  std::map<catalog::Timeline, catalog::Time> taken_at;
  for (const catalog::Object& object : inventory->objects) {
    if (object.kind != catalog::Kind::kFull) continue;
    if (object.member_id != 0) return;  // a keeper took it from a member
    taken_at[object.timeline] = object.last_seen.to;
  }
  std::vector<catalog::Timeline>& order = inventory->timelines;
  std::ranges::stable_sort(order, {}, [&](const catalog::Timeline& one) { return taken_at[one]; });
  // Times that lie close together may be those of a download, so there the revisions decide.
  const auto apart = [&](const catalog::Timeline& a, const catalog::Timeline& b) {
    return taken_at[b] - taken_at[a] > kCopiedTogether;
  };
  for (auto first = order.begin(); first != order.end();) {
    const auto end =
        std::ranges::next(std::adjacent_find(first, order.end(), apart), 1, order.end());
    std::ranges::stable_sort(std::exchange(first, end), end, {}, &catalog::Timeline::number);
  }
}

absl::StatusOr<ImportResult> ImportSnapshot(repository::Environment env,
                                            const config::Config& config,
                                            const config::Cluster& cluster,
                                            const catalog::Inventory& known,
                                            const std::string& path, catalog::Time taken_at,
                                            base::Duration timeout) {
  ASSIGN_OR_RETURN(const repository::WriterKeys keys, repository::LoadWriterKeys(env, config));
  // A file with the time of an earlier import is most likely that one, and not worth compressing.
  const auto has_same_time = [&](const catalog::Object& o) { return o.last_seen.to == taken_at; };
  if (FindImported(known, cluster, has_same_time) != nullptr) {
    vault::NullSink nowhere;
    vault::HashingSink hashing(nowhere);
    RETURN_IF_ERROR(UnpackSnapshot(path, hashing));
    if (const catalog::Object* earlier = FindImported(known, cluster, hashing.digest()))
      return ImportResult{.object = *earlier, .is_new = false};
  }

  ASSIGN_OR_RETURN(const auto scratch, maintenance::ScratchFolder::Make(env, config.state_dir));
  const std::string plain_path = base::JoinPath(scratch->path(), "snapshot.db");
  const std::string sealed_path = base::JoinPath(scratch->path(), "sealed");
  const auto fill = [&](vault::Sink& sealing) -> absl::Status {
    ASSIGN_OR_RETURN(const auto plain, env.files.Open(plain_path, {.write = true, .create = true}));
    ImportedCopy copy(*plain, sealing);
    return UnpackSnapshot(path, copy);
  };
  ASSIGN_OR_RETURN(const vault::Sealed sealed,
                   depot::SealFile(env.files, env.random, sealed_path,
                                   vault::ForSnapshot(keys.seal, base::UsableCpus()), fill));
  if (const catalog::Object* earlier = FindImported(known, cluster, sealed.plain_sha256))
    return ImportResult{.object = *earlier, .is_new = false};
  const auto examined = capture::Examine(
      env.files, env.clock, plain_path,
      {.digest_was_checked = sealed.ends_with_its_digest, .is_from_a_member = false});
  RETURN_IF_ERROR(base::Annotate(examined.status(), "not a whole etcd snapshot"));

  // A writer of its own, whose log and spool end with this call: the file remains if it fails.
  const ledger::Place place{
      .cluster = ImportedName(cluster.name),
      .timeline = {.cluster_id = base::LoadBe64(base::DigestBytes(sealed.plain_sha256).data()),
                   .number = examined->bounds.revision},
      .writer = fmt::format("{:016x}", env.random.Next())};
  std::vector<depot::NamedStore> stores;
  for (const repository::OpenedStore& store :
       repository::Repository::Of(env, config, cluster).Connect()) {
    RETURN_IF_ERROR(store.status);
    stores.push_back({store.name, store.store});
  }
  config::Config of_writer = config;
  of_writer.state_dir = scratch->path();
  ASSIGN_OR_RETURN(
      const auto log,
      repository::Repository::Of(env, of_writer, cluster).OpenLog(place, keys.signing));
  RETURN_IF_ERROR(log->Append(
      {repository::OpeningOf({.name = place.cluster}, place.timeline, keys.signing, "imported")}));
  ASSIGN_OR_RETURN(const auto depot,
                   depot::Depot::Open(env.files, env.clock,
                                      {.spool_dir = base::JoinPath(scratch->path(), "spool"),
                                       .spool_bytes_max = 2 * kImportBytesMax},
                                      std::move(stores), *log));

  catalog::Object object =
      ImportedObject(place, *examined, taken_at, env.clock.Wall(), !keys.seal.recipients.empty());
  depot::SetSealed(sealed, &object);
  const std::string spooled_path = depot->NewPath(object.name);
  RETURN_IF_ERROR(env.files.Rename(sealed_path, spooled_path));
  RETURN_IF_ERROR(depot->Submit(object, spooled_path));
  RETURN_IF_ERROR(env.files.Remove(plain_path));  // beside the upload: freeing it takes time
  RETURN_IF_ERROR(depot->WaitStored(object.name, 0, timeout));
  depot->SignHeads();
  return ImportResult{.object = std::move(object)};
}

}  // namespace imports
