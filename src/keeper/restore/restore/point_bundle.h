// A host's newest bundle may lack a key that older values need, so a restore point has its own
// choice among them. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "catalog/bundles.h"
#include "catalog/plan.h"
#include "repository/fetch.h"

namespace restore {

struct HostBundle {
  std::string name;
  std::string host;    // empty: not recorded
  std::string origin;  // for people
  // False for an older one, chosen because the newest is incomplete or cannot decrypt the restored
  // values.
  bool newest = true;
  std::vector<std::string> undecryptable;  // what it cannot decrypt, a line each
  std::string unread;                      // why it could not be opened; empty: it was
  std::string tar;
};

// The host's newest whole bundle that can decrypt what `point` holds; see catalog::BundlesToTry.
HostBundle ReadHostBundle(repository::Fetcher& fetcher, const catalog::HostBundles& host,
                          const catalog::RestorePoint& point);

}  // namespace restore
