// Which bundle belongs to which host. Each host's keeper has a state directory of its own, so
// bundles are told apart by their writer. Pure functions, thread-safe; pointers are into the
// inventory.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/bundles.h"
#include "catalog/inventory.h"

namespace restore {

struct ThisHost {
  std::string writer;  // of its state directory; empty: it has none
  std::string name;
};

struct PickedBundle {
  const catalog::Object* object = nullptr;
  catalog::HostBundles host;  // that it is one of
  bool own = false;           // false: the only candidate, but not known to be this host's
};

// The newest whole bundle that decrypts the newest snapshot: of this host's writer, unless a later
// one may have taken its place; else of the one writer with this host's name; else of the only host
// that there is. NotFound: there are no bundles. FailedPrecondition lists the candidates when there
// are several.
absl::StatusOr<PickedBundle> PickBundle(const catalog::Inventory& inventory, const ThisHost& host);

// catalog::BundlesByHost; the host with the newest bundle comes first.
std::vector<catalog::HostBundles> HostsNewestFirst(const catalog::Inventory& inventory);

// "host cp1", or "writer 0123456789abcdef" for a bundle that records no host.
std::string OriginOf(const catalog::Object& bundle);

}  // namespace restore
