// One run: a watch on the whole keyspace of one member, whose revisions get their digests and are
// put into segments, each closed after an interval or at a size, sealed and handed on. Owned by one
// thread, which calls Step(); Stop() may come from any.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/random.h"
#include "capture/assembler.h"
#include "capture/cluster.h"
#include "capture/states.h"
#include "catalog/inventory.h"
#include "events/segment.h"
#include "vault/seal.h"

namespace capture {

// How far an archive has come.
struct ArchivePosition {
  int64_t revision = 0;           // the newest one that is archived; 0: it has not begun
  events::StateDigest state = 0;  // after that one; 0: unknown
  uint64_t member_id = 0;         // that had this state
  bool unproven = false;          // some archived revisions have no digest
  base::Duration at{0};           // no later one was there then
  std::string previous_sha256;    // hex, of the segment that ends with it; empty: a new chain
};

struct ArchiverOptions {
  std::string cluster;  // its name
  catalog::Timeline timeline;
  std::string writer;  // 16 hex digits
  base::Duration segment_every = std::chrono::seconds(10);
  uint64_t segment_bytes_max = uint64_t{8} << 20;
  vault::SealOptions seal;
  std::string keeper_version;
  ArchivePosition position;           // where to go on
  std::vector<KnownState> expected;   // what the timeline has at some revisions
  uint64_t avoided_member = 0;        // as for ChooseArchiveSource
  ReadBudget* read_budget = nullptr;  // shared by all runs; null: there is no limit
};

// What an archiver hands out, on the thread of Step().
class ArchiveSink {
 public:
  virtual ~ArchiveSink() = default;
  // A file for the sealed bytes of a segment.
  virtual std::string NewPath(const std::string& name) = 0;
  // A sealed segment whose file is durable. An error pauses the archive until it is tried again.
  virtual absl::Status Segment(catalog::Object object, const std::string& path) = 0;
  // Every revision, as soon as it is whole, and the member that sent it.
  virtual void Seen(const WholeRevision& revision, uint64_t member_id) = 0;
  // The run has read the keys. These are its digests so far; later ones come with their revisions.
  virtual void KeysRead(const States& states, const ArchivePosition& position) = 0;
  // For the segments that were handed out before that.
  virtual absl::Status Witness(const catalog::Witness& witness) = 0;
  // The live keys at a revision: when they are read, every ten minutes, and when the run ends.
  virtual void Rows(const KnownState& /*state*/, const events::LiveRows& /*rows*/) {}
  // The member did not tell the TTL of a lease that a key has got by this revision.
  virtual void LeaseUnknown(int64_t /*revision*/) {}
  // catalog::Object::rights, each time that it was asked for.
  virtual void Rights(uint64_t rights) = 0;
  // At `at` the newest revision was that of `position`, and all up to it are archived.
  virtual void Watched(const ArchivePosition& position, base::Duration at) = 0;
  // All that the quorum had at `at` is archived. While the watch lags, that is long before the time
  // at which the newest revision came.
  virtual void Covered(base::Duration at) = 0;
  // How long a new segment may stay open while the cluster responds, if that is over segment_every.
  virtual base::Duration LongerInterval() { return base::Duration(0); }
};

// How a watch ended.
struct ArchiveEnd {
  enum class Why {
    kStopped,
    kCompacted,       // the next revision is compacted: up to `compact_revision` there is a hole
    kAnotherHistory,  // the cluster tells another history now
    kOtherState,      // the member has `found` where the timeline has `expected`
    kGap,             // the member does not send the next revision, and does not say why
    kFailed,          // the watch ended or nothing can be stored; try again
  };
  Why why = Why::kStopped;
  int64_t compact_revision = 0;
  std::string text;
  KnownState expected = {};
  KnownState found = {};
};

class Archiver {
 public:
  Archiver(Cluster& cluster, base::Files& files, base::Clock& clock, base::Random& random,
           ArchiverOptions options, ArchiveSink& sink);
  ~Archiver();

  // Opens the watch, or takes its next response, waiting for a second at most. Returns how it ended
  // once it has and what was whole by then is archived; after that, always the same.
  std::optional<ArchiveEnd> Step();
  // The next Step() ends the watch, and makes one last attempt to archive what is whole.
  void Stop();
  // Why a segment could not be stored. Each Step() tries again, and reads nothing until it is.
  const absl::Status& stalled() const;
  // Why the keys could not be read, several times in a row. Segments go on, without digests.
  absl::Status unproven() const;

 private:
  class Session;
  struct State;
  const std::unique_ptr<State> state_;
  const std::unique_ptr<Session> session_;
};

}  // namespace capture
