// Digests of a history's revisions (events/state.h), and how a run gets them: it reads all keys
// from its member, and then follows the changes. One thread.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "client/client.h"
#include "events/segment.h"
#include "events/state.h"

namespace capture {

// Of consecutive revisions.
struct States {
  int64_t first = 0;
  std::vector<events::StateDigest> digests;

  int64_t last() const { return first + static_cast<int64_t>(digests.size()) - 1; }
  // 0 outside of them.
  events::StateDigest At(int64_t revision) const {
    return revision < first || revision > last() ? 0
                                                 : digests[static_cast<size_t>(revision - first)];
  }
  // A revision that is the last one replaces it; one that does not follow it begins anew.
  void Append(int64_t revision, events::StateDigest digest);
  // The last one always stays.
  void ForgetBefore(int64_t revision);
};

// What one member had at one revision.
struct KnownState {
  int64_t revision = 0;
  events::StateDigest digest = 0;
  uint64_t member_id = 0;  // 0: unknown
};

// Digests that are computed from events alone would agree with themselves even if the cluster had
// been replaced. So they begin with what the member has.
class RunState {
 public:
  // The keys are read at `revision`, and the changes after it are to be applied.
  explicit RunState(int64_t revision) : pinned_(revision), newest_(revision) {}

  // Reads the next keys. It may be repeated after an error. If their revision has been compacted,
  // it goes on at the newest one that was applied, and those before get no digest.
  absl::Status ReadPage(client::Client& member);
  bool all_read() const { return all_read_; }
  // Once, when all is read: the digests from the revision that was read to the newest one.
  States Finish();
  bool finished() const { return finished_; }

  // The next revision. Returns its digest; 0 before Finish().
  events::StateDigest Apply(const events::RevisionView& revision);
  int64_t newest() const { return newest_; }
  const events::LiveRows& rows() const { return rows_; }  // of newest(), once finished

 private:
  void PinNewest();

  events::LiveRows rows_;
  int64_t pinned_;
  int64_t newest_;
  std::string next_key_ = std::string(1, '\0');
  int64_t page_keys_ = 64;
  bool all_read_ = false;
  bool finished_ = false;
  std::vector<events::LiveRows::Change> waiting_;  // of the revisions after pinned_
  std::vector<size_t> waiting_ends_;               // where those of each revision end
};

// Each run reads all keys, so a member that flaps would be read without end. This allows 30 s of
// reading at once, and then a tenth of the time. All times are by the steady clock.
class ReadBudget {
 public:
  void Spend(base::Duration took, base::Duration now) {
    paid_until_ = std::max(paid_until_, now) + kShare * took;
  }
  base::Duration next_read_at() const { return paid_until_ - kShare * kBurst; }

 private:
  static constexpr int kShare = 10;
  static constexpr base::Duration kBurst = std::chrono::seconds(30);
  base::Duration paid_until_{0};
};

// Reads all keys. OutOfRange if the member does not have that revision.
absl::StatusOr<events::StateDigest> ReadState(client::Client& member, int64_t revision);

}  // namespace capture
