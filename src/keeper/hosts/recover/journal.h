// What a recovery notes on each host, so that whoever runs the command again, from any machine,
// finishes the same recovery (docs/decisions/0060). Plain values and pure functions, thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"

namespace recover {

inline constexpr char kJournalPath[] = "/var/lib/engram-recovery/journal.json";

// For so long, the same --to means the same restore point, even if it is "10m ago".
inline constexpr base::Duration kSameRequestWithin = std::chrono::hours(1);

enum class Action {
  kNothing,
  kRepair,    // start, replace or remove members; the cluster keeps its data
  kRestore,   // a new cluster with the newest data
  kRollBack,  // a new cluster with the data of an earlier restore point
};
// "nothing", "repair", "restore", "rollback".
const char* ActionName(Action action);

// A member's place in the cluster, which outlasts its id and its host.
struct Seat {
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> former_names;
  std::vector<std::string> former_addresses;
};

struct Journal {
  enum class Phase {
    kBegun,      // the old data is in place, so a restore can still begin anew
    kCommitted,  // every old member was stopped, and every host had its restored member ready
    kDone,
  };
  int64_t generation = 0;  // the highest one on any host counts
  Phase phase = Phase::kBegun;
  Action action = Action::kNothing;
  std::string token;
  catalog::Time began{0};    // of the first attempt
  catalog::Time written{0};  // when the phase was entered
  catalog::Time closes{0};   // not 0: only the checks are left, and from then on it is done
  std::string replaces;      // the timeline that the stores had last

  // A copy on spare hosts, while the cluster goes on: it has no keepers, and no store hears of it.
  bool rehearsal = false;

  // Of the old cluster until a restore is committed, then of the new one.
  uint64_t cluster_id = 0;
  std::vector<uint64_t> member_ids;
  std::vector<Seat> seats;    // as they will be
  std::vector<Seat> retired;  // hosts that were declared gone
  std::vector<Seat> vacant;   // left out by this recovery or an earlier one, and not back yet
  std::vector<std::string> joining;  // the names of members that are being replaced
  std::vector<uint64_t> outvoted;    // the ids of members whose data was found to be wrong

  std::string to;               // --to as it was typed
  std::string point, timeline;  // the same without "ago"
  int64_t revision = 0;
  catalog::Time seen{0};               // the restored data has every write up to this time
  std::string source;                  // for people: the stores, or a member
  std::string lost;                    // for people
  std::vector<std::string> set_aside;  // for people: writes of other clusters on the hosts
  int64_t revisions_lost = 0;      // known to have come after the restored one, or to be set aside
  bool loss_exact = false;         // no other write was acknowledged
  bool data_unused = false;        // a member's db or WAL could not be used, and may have more
  std::vector<std::string> nodes;  // of Kubernetes before a restore, until the checks begin
};

// All that the recovery discards; empty: nothing.
std::string LossText(const Journal& journal);

std::string JournalText(const Journal& journal);
// InvalidArgument if it is none.
absl::StatusOr<Journal> ParseJournal(std::string_view text);

}  // namespace recover
