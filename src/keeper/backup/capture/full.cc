#include "capture/full.h"

#include <algorithm>
#include <future>
#include <memory>
#include <optional>
#include <thread>

#include "base/cpus.h"
#include "base/status.h"
#include "bolt/db.h"
#include "capture/growing_file.h"
#include "capture/pace.h"
#include "capture/quorum.h"
#include "client/methods.h"
#include "client/snapshot.h"
#include "cluster/membership.h"
#include "depot/sealed_file.h"
#include "proto/rpc.pb.h"
#include "snapshot/records.h"

namespace capture {
namespace {

// A member that sends a paced snapshot in bursts holds up its clients for as long as each lasts.
constexpr uint32_t kPacedReadAheadBytes = uint32_t{64} << 10;
// So does, on the same disk, whatever is synced or freed in one go.
constexpr uint64_t kSyncBytes = uint64_t{256} << 10;
constexpr uint64_t kFreedBytes = uint64_t{1} << 20;
constexpr base::Duration kLookTimeout = std::chrono::seconds(1);
constexpr char kScratchName[] = "snapshot.db";

// Removes a file unless it was kept.
class Scratch {
 public:
  Scratch(base::Files& files, std::string path) : files_(files), path_(std::move(path)) {}
  ~Scratch() {
    // Removed by the next full if not now; it is never taken for anything.
    if (!kept_) files_.Remove(path_).IgnoreError();
  }
  void Keep() { kept_ = true; }
  const std::string& path() const { return path_; }

 private:
  base::Files& files_;
  const std::string path_;
  bool kept_ = false;
};

void Sleep(base::Duration time) { std::this_thread::sleep_for(time); }

// Frees a file's blocks in steps, and leaves the disk to others for most of the time. Where the
// file system discards what is freed, hundreds of megabytes at once stop it for 0.1 s and more.
absl::Status ShrinkGently(base::Files& files, base::Clock& clock, const std::string& path) {
  constexpr base::Duration kPause = std::chrono::milliseconds(5);
  constexpr base::Duration kPatience = std::chrono::seconds(5);  // the full waits to be stored
  ASSIGN_OR_RETURN(const auto file, files.Open(path, {.write = true}));
  ASSIGN_OR_RETURN(uint64_t bytes, file->Size());
  const base::Duration end = clock.Monotonic() + kPatience;
  while (bytes > kFreedBytes && clock.Monotonic() < end) {
    bytes -= kFreedBytes;
    RETURN_IF_ERROR(file->Truncate(bytes));
    Sleep(kPause);
  }
  return absl::OkStatus();
}

bool IsUrgent(const FullOptions& options) { return options.urgent && options.urgent(); }

Pace MakePace(base::Clock& clock, client::Client& member, const FullOptions& options) {
  return Pace(
      clock, Sleep,
      [&member]() -> absl::StatusOr<MemberLoad> {
        ASSIGN_OR_RETURN(const auto status,
                         member.Call(client::kStatus, {}, {.timeout = kLookTimeout}));
        return MemberLoad{.raft_index = status.raftindex(), .db_bytes = status.dbsize()};
      },
      IsUrgent(options) ? 0 : options.bytes_per_second, options.open_max, options.requested);
}

// Seals a file while it is written by the owner's thread, which has enough to do with receiving it:
// the snapshot's digest is checked here.
class SealingAlong {
 public:
  SealingAlong(base::Files& files, base::Random& random, std::string to, vault::SealOptions options,
               uint64_t sync_every_bytes)
      : files_(files),
        random_(random),
        to_(std::move(to)),
        options_(std::move(options)),
        sync_every_bytes_(sync_every_bytes) {}
  ~SealingAlong() {
    if (sealing_.valid()) plain_->End(absl::CancelledError("the snapshot was not received"));
  }

  // The file at `from` exists.
  absl::Status Begin(const std::string& from) {
    ASSIGN_OR_RETURN(auto file, files_.Open(from, {}));
    plain_.emplace(std::move(file));
    sealing_ = std::async(std::launch::async, [this] { return Seal(); });
    return absl::OkStatus();
  }
  void Grow(uint64_t bytes) {
    if (plain_.has_value()) plain_->Grow(bytes);
  }
  // All is written.
  void End() { plain_->End(absl::OkStatus()); }
  absl::StatusOr<vault::Sealed> Take() { return sealing_.get(); }

 private:
  absl::StatusOr<vault::Sealed> Seal() {
    const auto fill = [this](vault::Sink& sink) { return vault::Copy(*plain_, sink).status(); };
    ASSIGN_OR_RETURN(vault::Sealed sealed,
                     depot::SealFile(files_, random_, to_, options_, fill, sync_every_bytes_));
    if (!sealed.ends_with_its_digest) return client::DigestMismatch(sealed.plain_bytes);
    RETURN_IF_ERROR(files_.SyncDirectory(base::DirName(to_)));
    return sealed;
  }

  base::Files& files_;
  base::Random& random_;
  const std::string to_;
  const vault::SealOptions options_;
  const uint64_t sync_every_bytes_;
  std::optional<GrowingFile> plain_;
  std::future<absl::StatusOr<vault::Sealed>> sealing_;
};

// The member that `client` has reached. Behind a load balancer or a name with several addresses it
// need not be the surveyed one, and a proof depends on who sent the snapshot.
absl::StatusOr<MemberState> ReachedBy(client::Client& client, const MemberState& surveyed,
                                      base::Duration timeout) {
  const auto status = client.Call(client::kStatus, {}, {.timeout = timeout});
  RETURN_IF_ERROR(base::Annotate(status.status(), surveyed.endpoint));
  if (status->header().member_id() == surveyed.member_id) return surveyed;
  MemberState reached = Probe(client, timeout);
  reached.endpoint = surveyed.endpoint;
  reached.configured = surveyed.configured;
  reached.split = surveyed.split;
  if (reached.member_id == surveyed.member_id) return surveyed;  // a proxy that spreads the calls
  // With the surveyed one as a witness, a member that is cut off or of another cluster is refused.
  return ChooseSnapshotSource({surveyed, reached}, 0, {surveyed.member_id});
}

// A record that cannot be read is left out: the snapshot is worth having all the same.
absl::Status ReadMembers(const bolt::ReadTx& tx, std::vector<catalog::Member>* members) {
  ASSIGN_OR_RETURN(const auto bucket, snapshot::FindBucket(tx, snapshot::kMembersBucket));
  if (!bucket.has_value()) return absl::OkStatus();
  return snapshot::ForEach(*bucket, [&](std::string_view, std::string_view value) {
    if (const auto member = cluster::DecodeMember(value); member.ok()) {
      members->push_back({.id = member->id,
                          .name = member->name,
                          .peer_urls = member->peer_urls,
                          .client_urls = member->client_urls,
                          .learner = member->is_learner});
    }
    return absl::OkStatus();
  });
}

// Reads what the examination leaves out, from a file that has passed it.
absl::Status ReadOriginAndMembers(base::Files& files, base::Clock& clock, const std::string& path,
                                  const FullOptions& options, Full* full) {
  ASSIGN_OR_RETURN(const auto db,
                   bolt::DB::Open(files, path, {.read_only = true, .map_reserve_bytes = 0}, clock));
  const auto tx = db->BeginRead();
  ASSIGN_OR_RETURN(full->origin, snapshot::ReadOrigin(*tx));
  RETURN_IF_ERROR(ReadMembers(*tx, &full->members));
  return options.inspect ? options.inspect(*tx, full->examination) : absl::OkStatus();
}

}  // namespace

absl::Status RemoveLeftSnapshot(base::Files& files, const std::string& scratch_dir) {
  const std::string whole = base::JoinPath(scratch_dir, kScratchName);
  for (const std::string& path : {whole, whole + ".part"}) {
    if (base::Exists(files, path)) RETURN_IF_ERROR(files.Remove(path));
  }
  return absl::OkStatus();
}

absl::StatusOr<Full> TakeFull(Cluster& cluster, base::Files& files, base::Clock& clock,
                              base::Random& random, const FullOptions& options) {
  RETURN_IF_ERROR(base::MakeDirectories(files, options.scratch_dir, 0700));
  Full full;
  full.seen.from = clock.Wall();  // what was acknowledged by now, the survey finds applied
  ASSIGN_OR_RETURN(full.member,
                   ChooseSnapshotSource(cluster.SurveyQuorum(options.survey_timeout),
                                        options.previous_member, options.failed_members));
  const auto may_go_on = [&] {
    return options.may_go_on ? options.may_go_on(full.member) : absl::OkStatus();
  };
  RETURN_IF_ERROR(base::Annotate(may_go_on(), full.member.endpoint));
  // Not that of the snapshot: answers would wait behind its pieces.
  ASSIGN_OR_RETURN(const auto asked, cluster.Only(full.member.endpoint));
  Pace pace = MakePace(clock, *asked, options);
  const bool yields = !options.bytes_per_second.has_value();
  // Who begins fast and has to yield later does it in bursts: there is one window for a stream's
  // life.
  const bool paced = pace.bytes_per_second() > 0;
  ASSIGN_OR_RETURN(const auto member,
                   cluster.Only(full.member.endpoint, paced ? kPacedReadAheadBytes : 0));
  ASSIGN_OR_RETURN(full.member, ReachedBy(*member, full.member, options.survey_timeout));

  const Scratch snapshot(files, base::JoinPath(options.scratch_dir, kScratchName));
  // Sealed while it comes: what turns out damaged is thrown away.
  Scratch sealed(files, options.sealed_path);
  const uint64_t sync_every_bytes = paced ? kSyncBytes : 0;
  // Only a snapshot that is waited for may take the cores from a member beside it.
  const unsigned threads =
      IsUrgent(options) || (options.requested && !paced) ? base::UsableCpus() : 1;
  SealingAlong sealing(files, random, sealed.path(), vault::ForSnapshot(options.seal, threads),
                       sync_every_bytes);
  absl::Status sealing_began;
  const base::Duration began = clock.Monotonic();
  std::optional<base::Duration> first_byte;
  const auto saved = client::SaveSnapshot(
      *member, files, snapshot.path(),
      {.stall_timeout = options.stall_timeout,
       .durable = false,
       .check_digest = false,
       .sync_every_bytes = sync_every_bytes,
       .on_progress =
           [&](const client::SnapshotProgress& progress) {
             // The view was pinned before the first byte left.
             if (!first_byte.has_value()) first_byte = clock.Wall();
             pace.At(progress.received_bytes, IsUrgent(options));
             full.yielded |= yields && pace.bytes_per_second() > 0;
             if (options.on_progress) {
               options.on_progress(progress.received_bytes, progress.remaining_bytes);
             }
           },
       .may_go_on = may_go_on,
       .on_written = [&](uint64_t bytes) { sealing.Grow(bytes); },
       .on_file_created = [&] { sealing_began = sealing.Begin(snapshot.path() + ".part"); }});
  RETURN_IF_ERROR(base::Annotate(saved.status(), full.member.endpoint));
  RETURN_IF_ERROR(sealing_began);
  full.received_in = clock.Monotonic() - began;
  full.seen.to = std::max(first_byte.value_or(clock.Wall()), full.seen.from);
  sealing.End();

  absl::StatusOr<Examination> examination =
      Examine(files, clock, snapshot.path(), {.digest_was_checked = true, .one_thread = paced});
  absl::StatusOr<vault::Sealed> facts = sealing.Take();
  // A digest that does not fit says more than a page that makes no sense.
  RETURN_IF_ERROR(base::Annotate(facts.status(), full.member.endpoint));
  RETURN_IF_ERROR(examination.status());
  full.examination = *std::move(examination);
  full.sealed = *std::move(facts);
  if (full.examination.bounds.revision < full.member.revision) {
    return base::MakeStatus(absl::StatusCode::kAborted,
                            "{}: its snapshot ends at revision {}, although it had {} before",
                            full.member.endpoint, full.examination.bounds.revision,
                            full.member.revision);
  }
  RETURN_IF_ERROR(ReadOriginAndMembers(files, clock, snapshot.path(), options, &full));
  // An error costs only the pacing: the file is removed all the same.
  if (paced) ShrinkGently(files, clock, snapshot.path()).IgnoreError();
  sealed.Keep();
  return full;
}

}  // namespace capture
