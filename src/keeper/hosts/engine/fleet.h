// The hosts of one run of a job, and the connections to them. Blocking. The const methods
// are thread-safe; the others are for one thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "capture/cluster.h"
#include "client/client.h"
#include "config/config.h"
#include "engine/host.h"
#include "engine/remote.h"

namespace engine {

inline constexpr size_t kHostsMax = 64;

struct FleetOptions {
  std::string ssh = kDefaultSsh;
  std::string run_id;
  std::string holder;       // who runs it, for others who try; empty: the hosts are not locked
  std::string scratch_dir;  // private, for certificates and data
  config::Tls tls;          // for the members; empty: each host's own
  std::string user, password;
  base::Duration timeout = std::chrono::minutes(5);  // of each wait
};

// A client of one member, through its host.
class MemberClient {
 public:
  // A new connection may take `login` longer than the member needs.
  MemberClient(std::unique_ptr<Tunnel> tunnel, std::unique_ptr<client::Client> client,
               base::Duration login)
      : tunnel_(std::move(tunnel)), client_(std::move(client)), login_(login) {}

  client::Client& client() const { return *client_; }
  absl::StatusOr<Response> Query() const;
  // Of a linearizable read.
  absl::StatusOr<int64_t> Revision() const;
  // At `newest`; if the member lacks that, at `usual`; else at its own revision.
  absl::StatusOr<Digest> DigestAt(int64_t newest, int64_t usual) const;
  // Follows a Query() that failed in this way. Why certificates or credentials are to blame; empty
  // if they are not.
  std::string WhyShutOut(const absl::Status& failure) const;

 private:
  std::unique_ptr<Tunnel> tunnel_;
  std::unique_ptr<client::Client> client_;
  base::Duration login_;
};

// For capture::Identify(), which alone decides which members are the cluster.
capture::MemberState AsMemberState(const std::string& destination, const Response& response);

// Notes in each response whether its member holds the same data as the others. Each member reads
// its whole db.
void CompareData(const std::vector<std::pair<const MemberClient*, Response*>>& serving,
                 size_t voters);

// What is read of a host, besides the usual files.
struct Reading {
  std::set<std::string> paths;
  std::function<std::set<std::string>(const FileSet&)> named;  // more, by what was read
  std::string facts;                                           // see Where
  base::Duration timeout = Transfer().timeout;
};

class Fleet {
 public:
  // The references outlive it.
  Fleet(base::Files& files, base::Clock& clock, FleetOptions options)
      : files_(files), clock_(clock), options_(std::move(options)) {}

  // InvalidArgument if it is no destination. Makes no connection.
  absl::Status Add(const std::string& destination);
  // Add(), and the host's lock if the options name a holder. Errors as Remote::Lock's, and the same
  // one when asked again.
  absl::Status Lock(const std::string& destination);

  // Replaces `host` by the host's name, addresses and files, with those that its programs need.
  absl::Status ReadFiles(const std::string& destination, Reading reading, Host* host) const;
  // Adds the state of its member, which is asked with the certificates among `files`.
  absl::Status ReadMember(const std::string& destination, const Setup& setup, const FileSet& files,
                          Host* host, std::optional<MemberClient>* responding) const;

  // Of a destination that was added.
  const Remote& remote(const std::string& destination) const { return *remotes_.at(destination); }
  absl::StatusOr<MemberClient> Connect(const std::string& destination, const Setup& setup,
                                       const FileSet& host_files) const;

  // Repeats `attempt` until it succeeds or returns AlreadyExists, for at most the timeout.
  absl::Status Await(absl::FunctionRef<absl::Status()> attempt) const;

  base::Files& files() const { return files_; }
  base::Clock& clock() const { return clock_; }
  const FleetOptions& options() const { return options_; }

 private:
  base::Files& files_;
  base::Clock& clock_;
  const FleetOptions options_;
  std::map<std::string, std::unique_ptr<Remote>> remotes_;
  std::map<std::string, absl::Status> locks_;
};

// Calls `work` for each index below `count`, all at once.
std::vector<absl::Status> InParallel(size_t count, const std::function<absl::Status(size_t)>& work);

}  // namespace engine
