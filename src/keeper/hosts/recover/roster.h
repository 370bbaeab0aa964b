// What was observed of a cluster, and who its members are by that evidence. Plain values and pure
// functions, thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "capture/cluster.h"
#include "catalog/inventory.h"
#include "recover/journal.h"
#include "recover/terms.h"

namespace recover {

struct Bundle {
  std::string name;
  std::string host;
  FileSet files;
  Setup setup;
  catalog::Time taken{0};
};

// What the stores know of the newest history that is not suspect.
struct Known {
  std::string timeline;
  uint64_t cluster_id = 0;
  std::set<uint64_t> cluster_ids;  // of all timelines
  int64_t revision = 0;
  catalog::Time changed{0};  // when that revision was written
  // Of the newest snapshot.
  std::vector<catalog::Member> members;
  int64_t snapshot_revision = 0;
  uint64_t keys = 0;
  catalog::Time snapshot_time{0};
  std::vector<Bundle> bundles;               // one of each host, newest first
  std::vector<catalog::Timeline> timelines;  // all, oldest first
  bool contested = false;  // members that a recovery left behind have begun a later one
};

struct Host : engine::Host {
  std::optional<Journal> journal;
};

struct Observations {
  Known known;
  std::map<std::string, Host> hosts;  // by ssh destination
  bool by_endpoints = false;          // no host was looked at, and each goes by its first peer URL
};

// Where the operator says that members are.
struct Placement {
  std::map<std::string, std::string> hosts;  // destinations by member name
  std::set<std::string> gone;
};

struct Roster {
  struct Entry {
    Seat seat;
    std::string destination;
    bool named = false;    // by Placement::hosts
    bool joining = false;  // it is not a voter yet
  };
  std::vector<Entry> entries;
  std::vector<Seat> retired;
  std::vector<Seat> vacant;        // see Journal
  std::vector<Seat> left_behind;   // by earlier recoveries, and no entries again
  std::optional<Journal> journal;  // if it is newer evidence than the stores
  bool left_open = false;          // an earlier run may have left things stopped
  int64_t generation = 0;          // the highest of any journal
  uint64_t cluster_id = 0;
  std::vector<uint64_t> member_ids;     // of the voters
  size_t late_voters = 0;               // more of them, which only their bundles show
  std::vector<catalog::Member> listed;  // by the members that respond; empty: none that counts does
  std::vector<catalog::Member> learners;  // that are neither entries nor retired
  std::vector<std::string> warnings;      // of those, and of voters that have left
  absl::Status fault;                     // InvalidArgument for a name that no member has

  // Whether a member belongs to this cluster and continues its history. An equal cluster id proves
  // nothing: a first member that is wiped founds an empty cluster with the same id.
  bool Counts(const Known& known, const Response& response) const;
  // The same of a stopped member's list of members.
  bool Counts(const Known& known, const std::vector<catalog::Member>& members) const;
};

// Whether these could be the members of the backups after most were replaced by hand: their ids are
// new, but a wiped first member founds its cluster alone.
bool MayBeSuccessors(const Known& known, const std::vector<catalog::Member>& members,
                     int64_t revision);

// Whether its cluster took writes long after it: then that was brought up in some other way.
bool IsOutlived(const Journal& journal, const Known& known);

// A member that has never started has no name yet, and goes by its host.
Seat SeatOf(const catalog::Member& member);

// Why a member's agreement is unknown.
std::string UncomparedText(const Response& response);

// What is wrong, and what to do, in a cluster that has this alarm.
std::string AlarmText(const std::string& alarm);

// The members by the newest evidence: a member that responds, else a journal, else the stores'
// snapshot and later bundles. It may name hosts that were not observed yet.
Roster RosterOf(const Observations& seen, const Placement& placement);

// capture::Identify() of the members that responded, each by its destination.
capture::ClusterView ViewOf(const Observations& seen, const Roster& roster);

// The bundle of that member, unless the cluster's keys have changed since; else of another, from
// which its files can be derived; else nullptr.
const Bundle* BundleFor(const Known& known, const Seat& seat);

}  // namespace recover
