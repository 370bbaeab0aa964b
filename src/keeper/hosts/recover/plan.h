// What to do about a cluster, as a function of what was observed. `recover` carries the plan out,
// and `plan` prints its steps as commands. Plain values and pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "engine/plan.h"
#include "recover/journal.h"
#include "recover/keepers.h"
#include "recover/roster.h"
#include "recover/terms.h"

namespace recover {

enum class Treatment {
  kKeep,
  kStart,    // on the data that it has
  kRestore,  // gets restored data
  kSwap,     // has its restored data ready, from an attempt that was cut off
  kReplace,  // leaves the cluster, and joins it again without data
  kPromote,  // has joined as a learner
};

struct Member {
  Seat seat;
  Treatment treatment = Treatment::kKeep;
  std::string destination;
  std::string found;  // for people
  Setup setup;
  std::string bundle;          // of its host, in a plan for hands; empty: none is known to be
  std::string node;            // its name in Kubernetes; empty: it is no node
  FileSet files;               // as they will be
  std::vector<Put> install;    // the files that its host needs, in this order
  bool may_be_newest = false;  // it has data, which may be newer than the backups
  bool unproven = false;       // it is started on data that nobody has compared with the others'
  bool moves = false;  // to a host that has no member, so the old one must not be running anywhere
  std::string committed;  // the token of an earlier restore whose data is not in place yet
  uint64_t db_bytes = 0;
  uint64_t free_bytes = 0;
};

struct Step {
  enum class Kind {
    kSupply,  // programs and images; see supplies.h
    kStop,
    kPutBackFiles,
    kRestore,  // beside the old data
    kSwap,
    kStart,
    kAwait,
    kRemove,
    kJoin,
    kStartApiServers,
    kAdoptNodes,
    kStartKeepers,
  };
  Kind kind = Kind::kStop;
  std::vector<size_t> members;  // indexes into Plan::members
  // Has its title. Only a kSupply has its tasks already: Execute() makes the others.
  engine::Step work;
};

struct Plan {
  Journal journal;  // what the hosts are told before the first step; has the action
  bool resumed = false;
  bool by_hand = false;  // no host was read, so any may have an API server; see assume.h
  std::vector<Member> members;
  std::vector<Step> steps;
  std::vector<std::string> warnings;
  bool doubts = false;       // a member with data did not respond, and may have come up since
  bool ends_others = false;  // the timelines of other clusters, from `journal.replaces` on

  // Whether no host of the old cluster is part of it, so that nobody has seen that cluster stop.
  bool LeavesAllHosts() const;
  // The checks are the last.
  size_t StepCount() const { return steps.size() + 1; }
};

struct Request {
  std::string to;  // as it was typed; empty: not given
  Placement placement;
  // Whether the caller will look again at members that run and have no quorum yet.
  bool may_wait = false;
  catalog::Time now{0};
  std::string token;  // never used before
  KeeperKeys keys;
  LeftStores left;
  bool rehearsal = false;  // see Journal
};

// The least that makes the cluster whole. Errors:
//   InvalidArgument      a name that no member has
//   Unavailable          a host cannot be reached
//   Aborted              with `may_wait`: look again
//   AlreadyExists        acting could destroy a live cluster, or another one
//   FailedPrecondition   a host cannot be given what it needs
//   Unimplemented        the members are neither static pods nor Engram's units
absl::StatusOr<Plan> Decide(const Observations& seen, const Request& request);

// The members as they are, for the checks alone. Hosts that cannot be reached have no setup.
std::vector<Member> MembersAsFound(const Observations& seen, const Roster& roster);

// The steps that follow from the action and the members' treatments. Every old member is stopped
// before any restored one is in place, and all of those are in place before the first starts.
std::vector<Step> StepsOf(const Plan& plan);

// Makes each API server able to decrypt values with these prefixes, by adding providers from the
// encryption configurations in `bundles`. What is still lacking becomes a warning.
void AddDecryptionKeys(const std::set<std::string>& prefixes, const std::vector<FileSet>& bundles,
                       Plan* plan);

// AlreadyExists if an API server could not decrypt values with these prefixes.
absl::Status CheckDecrypts(const std::set<std::string>& prefixes, const Plan& plan);

// Raises a quota that is too small for this db, where the plan writes the member's definition
// anyway: on a wiped host the operator has no file in which to raise it.
absl::Status RaiseQuotas(uint64_t db_bytes, Plan* plan);

// Makes each API server read the plain text that the one in `then` may have written.
absl::Status AllowPlainText(const FileSet& then, Plan* plan);

// For people: what was found, what is lost, and the steps.
std::string PlanText(const Plan& plan, const std::string& cluster);
nlohmann::json MembersJson(const std::vector<Member>& members);

}  // namespace recover
