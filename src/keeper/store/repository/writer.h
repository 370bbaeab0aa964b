// Which writer a state directory is. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "ledger/load.h"
#include "repository/setup.h"

namespace repository {

// The id to write under. It is the state directory's own while its logs of the cluster continue
// those in `stores`. If the directory was put back from a copy, or a log in it is damaged, it gets
// a new id: the stores' logs stay as they are, what is in the spool goes to the new writer, and its
// log begins with a finding.
// A store that cannot be asked now is checked before anything is shipped to it.
absl::StatusOr<std::string> ProvenWriterId(Environment env, const config::Config& config,
                                           const config::Cluster& cluster,
                                           const std::vector<ledger::ReadableStore>& stores);

// The file in which an object waits for its uploads.
std::string SpooledPath(const config::Config& config, const config::Cluster& cluster,
                        const catalog::Object& object);

}  // namespace repository
