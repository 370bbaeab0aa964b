// What the configuration names, opened: keys and stores. Blocking; any thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"
#include "config/config.h"
#include "ledger/load.h"
#include "vault/age_keys.h"
#include "vault/seal.h"
#include "vault/signing.h"

// The simulator's stand-ins for the backup wing. Environment only carries them there.
namespace bundle {
class Host;
}
namespace capture {
class Network;
}

namespace repository {

// Stores and a cluster other than those that the configuration names: the simulator's.
class Backends {
 public:
  virtual ~Backends() = default;
  virtual absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) = 0;
  virtual capture::Network& network() = 0;
};

// The world outside. The references outlive whatever is given them.
struct Environment {
  base::Files& files;
  base::Clock& clock;
  base::Random& random;  // thread-safe
  Backends* backends = nullptr;
  bundle::Host* host = nullptr;
  // False: no thread outlives a call and nothing waits in real time; whoever owns background work
  // steps it.
  bool threads = true;
};

// For writing. FailedPrecondition names the file that is missing or open to others;
// PermissionDenied: the configuration gives no signing key. With `kit_file` they are the kit's,
// which signs records beside a cluster's folder, and no log.
struct WriterKeys {
  vault::SigningKey signing;
  vault::SealOptions seal;
};
absl::StatusOr<WriterKeys> LoadWriterKeys(Environment env, const config::Config& config);
// PermissionDenied unless the configuration has a signing key of its own.
absl::Status CheckIsKeeper(const config::Config& config);

// For reading: the keys whose signatures count (the own one, when its file can be read,
// `kit_signer` and `trusted_signers`), and the identities that open objects (none without
// identity_file). The stores add to both: see KeysInForce.
struct ReaderKeys {
  std::vector<vault::VerifyingKey> trusted;
  std::vector<vault::Identity> identities;
  std::vector<vault::VerifyingKey> revoked;  // none of them is among `trusted`
};
absl::StatusOr<ReaderKeys> LoadReaderKeys(Environment env, const config::Config& config);

// Lowers the priority of the calling thread and of those it makes from here on (Linux), so that
// members on the same machine go first. False where it is refused, which it is only to who has a
// lower one already.
bool StepBack();

// The stores of a cluster, in the order of its configuration. A store that cannot be opened is an
// entry of its own with the reason: the others serve.
struct OpenedStore {
  std::string name;
  std::shared_ptr<stores::Store> store;  // null: see `status`
  absl::Status status;
};
std::vector<OpenedStore> OpenStores(Environment env, const config::Config& config,
                                    const config::Cluster& cluster);
// A store that is opened at its first use, and again after each failure to: what is brought to it
// waits until its disk is mounted.
std::shared_ptr<stores::Store> OpenStoreLate(Environment env, const config::Config& config,
                                             const std::string& name);
// A store of the configuration with the right to delete, where credentials of their own have it.
absl::StatusOr<std::shared_ptr<stores::Store>> OpenForPruning(Environment env,
                                                              const config::Config& config,
                                                              const std::string& name);
// Those that were opened. Unavailable, with each reason, when there is none.
absl::StatusOr<std::vector<ledger::ReadableStore>> Readable(const std::vector<OpenedStore>& stores);

// The id of the keeper process that owns a state directory: made at the first call. 16 hex digits.
absl::StatusOr<std::string> WriterId(Environment env, const std::string& state_dir);

// Requires that the cluster has one. Errors do not repeat it.
absl::StatusOr<std::string> ReadHeartbeatUrl(Environment env, const config::Cluster& cluster);

// This machine's host name.
std::string HostName();

}  // namespace repository
