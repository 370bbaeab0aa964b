// Which bundle belongs to which host. Each host's keeper has a state directory of its own, so
// bundles are told apart by their writer. Pure functions, thread-safe; pointers are into the
// inventory.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"

namespace restore {

// The available bundles of each writer, newest first; the writer with the newest one comes first.
std::vector<std::vector<const catalog::Object*>> BundlesByWriter(
    const catalog::Inventory& inventory);

struct ThisHost {
  std::string writer;  // of its state directory; empty: it has none
  std::string name;
};

struct PickedBundle {
  const catalog::Object* object = nullptr;
  bool own = false;  // false: the only candidate, but not known to be this host's
};

// The newest bundle of this host's writer; else of the one writer with this host's name; else of
// the only host that there is. NotFound: there are no bundles. FailedPrecondition lists the
// candidates when there are several.
absl::StatusOr<PickedBundle> PickBundle(const catalog::Inventory& inventory, const ThisHost& host);

// "host cp1", or "writer 0123456789abcdef" for a bundle that records no host.
std::string OriginOf(const catalog::Object& bundle);

}  // namespace restore
