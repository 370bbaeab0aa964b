// A cluster seen through its public API, with a client for each endpoint: no single member speaks
// for it. A client that fails is opened anew, so renewed certificates are picked up. Thread-safe;
// calls block.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "capture/network.h"
#include "capture/states.h"
#include "capture/timeline.h"
#include "client/client.h"

namespace capture {

// The states of a cluster.
struct Silent {};     // no member that may be read responds
struct Survivors {};  // voters respond, but none serves a linearizable read
struct Quorate {};
// Several clusters take writes, and a wiped member does not explain that.
struct Ambiguous {
  std::string why;
  bool twins = false;  // nothing shows that the one which is read is the right one
};

// What one endpoint answered to Status.
struct MemberState {
  std::string endpoint;
  absl::Status status;  // why there is no answer; the rest is empty then
  uint64_t cluster_id = 0;
  uint64_t member_id = 0;
  uint64_t leader = 0;  // 0: it knows none
  int64_t revision = 0;
  uint64_t raft_index = 0;
  std::string version;
  std::string storage_version;
  int64_t db_bytes = 0;
  uint64_t quota_bytes = 0;  // 0: it has none, or does not report it
  bool is_learner = false;
  std::vector<std::string> errors;  // alarms, "etcdserver: no leader"
  bool configured = true;           // false: called at the URL that a known voter advertised
  bool corrupt = false;             // it is accused, or members differ and nobody is
  bool accused = false;             // a CORRUPT alarm names it
  std::string alarm;  // "NOSPACE" or "CORRUPT", of any member: the cluster refuses writes
  // The rest is set by SurveyQuorum only.
  std::vector<catalog::Member> members;  // as it lists them, by id; empty: it gave no list
  // OK: it served a linearizable read, so it holds every write acknowledged before the survey.
  absl::Status quorum = absl::UnavailableError("it was not asked");
  int64_t later_revision = 0;  // of a read after those of all other endpoints; 0: there was none
  std::optional<Ambiguous> split;  // the state of the cluster, if it is that
  // It is alone, and has a row of a larger cluster with its id: it has left that, and was not
  // wiped.
  bool shares_rows = false;

  bool Leads() const { return leader != 0 && leader == member_id; }
};

// What Identify() of membership.h makes of the members' responses.
struct ClusterView {
  std::variant<Silent, Survivors, Quorate, Ambiguous> state;
  std::vector<MemberState> members;
};

// Status, a linearizable read and the list of members, each within `timeout`.
MemberState Probe(client::Client& client, base::Duration timeout);

class Cluster {
 public:
  // `options` with the endpoints of all members. Makes no connection, unless there is a user: that
  // one's token is asked for. Errors: Client::Open's. `read_password`, where given, is asked again
  // whenever a member rejects the password; from any thread. `network` outlives the cluster.
  using PasswordSource = std::function<absl::StatusOr<std::string>()>;
  static absl::StatusOr<std::unique_ptr<Cluster>> Open(client::Options options,
                                                       PasswordSource read_password = {},
                                                       Network& network = RealNetwork());

  // For a single call to whichever member answers. It keeps the certificate that it began with.
  client::Client& any() { return *any_; }
  const std::vector<std::string>& endpoints() const { return options_.endpoints; }

  // Asks all endpoints at once, each for at most `timeout`; in the order of the endpoints.
  std::vector<MemberState> Survey(base::Duration timeout);

  // The last known state of the cluster, by which later surveys tell its members from strangers.
  void Expect(ExpectedHistory expected);

  // Survey with a linearizable read from each member, repeated for about `timeout` until one serves
  // it. While one does, a member that hangs costs a second. Strangers are passed over, and where
  // the endpoints leave a doubt, the known voters are called too (membership.h).
  ClusterView View(base::Duration timeout);
  std::vector<MemberState> SurveyQuorum(base::Duration timeout) { return View(timeout).members; }
  // "ENDPOINT: WHY" for each endpoint that served no linearizable read in the last SurveyQuorum.
  std::vector<std::string> PassedOver();

  // HistoryOf(SurveyQuorum(timeout)).
  absl::StatusOr<HistoryMark> Now(base::Duration timeout);

  // Calls the voters that a survivor lists and that are no endpoints. Returns the URL of one that
  // has a quorum and has come as far; empty: none.
  std::string QuorumBeside(const HistoryMark& survivor, base::Duration timeout);

  // AskRights of a member that had a quorum at the last survey.
  absl::StatusOr<uint64_t> Rights(base::Duration timeout);

  // What each of the known voters but `except` has at a revision, if it says. It reads all their
  // keys, also where they are no endpoints.
  std::vector<KnownState> StatesOfVoters(const HistoryMark& known, uint64_t except,
                                         int64_t revision, base::Duration timeout);

  Network& network() const { return network_; }

  // The client that surveys use for an endpoint.
  absl::StatusOr<std::shared_ptr<client::Client>> ClientOf(const std::string& endpoint,
                                                           base::Duration timeout);

  // A client of the one endpoint; `read_ahead_bytes` as in client::Options.
  absl::StatusOr<std::unique_ptr<client::Client>> Only(const std::string& endpoint,
                                                       uint32_t read_ahead_bytes = 0);

 private:
  Cluster(client::Options options, PasswordSource read_password, Network& network)
      : network_(network),
        options_(std::move(options)),
        read_password_(std::move(read_password)),
        password_(options_.password) {}

  absl::StatusOr<std::unique_ptr<client::Client>> Connect(client::Options options);
  std::vector<MemberState> AskAll(const std::vector<std::string>& urls, base::Duration timeout,
                                  bool read);
  void RereadNamesakes(base::Duration timeout, std::vector<MemberState>* members);
  void CompareLoneMembers(base::Duration timeout, std::vector<MemberState>* members);
  ClusterView AskMembership(const HistoryMark& known, base::Duration round, base::Duration timeout);
  // Adds to each member's client URLs the endpoints at which it has last responded.
  HistoryMark WithAliases(HistoryMark known);
  MemberState Ask(const std::string& endpoint, base::Duration timeout, bool read);

  Network& network_;
  const client::Options options_;
  const PasswordSource read_password_;
  std::unique_ptr<client::Client> any_;
  base::Mutex mutex_;
  std::string password_ ABSL_GUARDED_BY(mutex_);
  std::map<std::string, std::shared_ptr<client::Client>> clients_ ABSL_GUARDED_BY(mutex_);
  std::map<std::string, uint64_t> member_at_ ABSL_GUARDED_BY(mutex_);  // by endpoint
  ExpectedHistory expected_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::string> passed_over_ ABSL_GUARDED_BY(mutex_);
  std::string quorum_endpoint_ ABSL_GUARDED_BY(mutex_);  // empty: the last survey found no quorum
  // When a survey last found members but no quorum, by the steady clock.
  std::optional<base::Duration> quorum_missed_at_ ABSL_GUARDED_BY(mutex_);
};

// The newest revision by a linearizable read of one member. Fails at once where it knows no leader.
absl::StatusOr<int64_t> QuorumRevision(client::Client& member, base::Duration timeout);

// catalog::Object::rights. Turning auth on is the one change that keeps etcd's auth revision.
inline uint64_t RightsOf(uint64_t auth_revision, bool enabled) {
  return 2 * (auth_revision == 0 ? 1 : auth_revision) + (enabled ? 1 : 0);
}
// It costs the cluster a raft entry. Unimplemented before etcd 3.5.
absl::StatusOr<uint64_t> AskRights(client::Client& member, base::Duration timeout);

}  // namespace capture
