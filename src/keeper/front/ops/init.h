// `init`: keys, a configuration file that has passed the checks, and what runs the daemon.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "config/flags.h"
#include "config/kit.h"
#include "ops/check.h"
#include "ops/first_start.h"
#include "ops/source.h"

namespace ops {

inline constexpr std::string_view kDefaultConfigDir = "/etc/engram-keeper";

// The name under which this release's image is built.
std::string DefaultImage();

enum class Daemon { kByHand, kStaticPod, kUnit };

struct InitRequest {
  std::string dir;
  std::string state_dir;  // empty: DIR/state, or /var/lib/engram-keeper for the default DIR
  std::string listen;     // empty: the default
  std::vector<StoreLocation> stores;
  std::vector<std::string> mount_points;  // that must be mounted, beside those that are
  config::ClusterFlags cluster;
  std::vector<std::string> trusted_signers;
  std::vector<std::string> recipients;  // for recovery; empty: a recovery identity is made
  std::optional<config::Kit> kit;  // whose identities become recipients, if they are still in use
  std::string kit_signer;          // of a kit that is elsewhere: none is written
  bool stores_of_kit = false;      // `stores` were not given, and so may be out of date
  std::string join;                // a token or a file with another keeper's keys, or empty
  // The directory that contains a kubeadm host's /etc/kubernetes. Not set: "/", which is read only
  // if `cluster` has no endpoints, because they may be those of another cluster than this host's.
  std::optional<std::string> host_root;
  Daemon daemon = Daemon::kByHand;
  std::string image;  // of the static pod; empty: that of this host's Engram member, or the default
};

struct JoinCommand {
  std::string text;
  std::string path;         // where it is saved
  std::string secret_path;  // a file that must first be copied to the node; usually empty
};
struct InitResult {
  CheckResult checks;
  std::string config_path;
  FirstKeys keys;
  std::string kit_path;  // empty on a node that joins, and with `kit_signer`
  JoinCommand join;
  std::string daemon_path;  // of the static pod or drop-in, if one was written
  std::string image;        // of that static pod
  absl::Status outcome;  // kUnreachable if a check failed; the keys stay, the file is not written
};
// Fails with kUnsafe if the file exists, or keepers with other keys use the name in a store.
absl::StatusOr<InitResult> Init(repository::Environment env, InitRequest request);
nlohmann::json ToJson(const InitResult& result);

}  // namespace ops
