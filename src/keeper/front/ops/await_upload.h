// Waits for what is being uploaded to arrive in the stores. Blocking.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ops/backups.h"

namespace ops {

// Waits until the daemon has uploaded `object` to every store.
absl::Status AwaitDaemonUpload(const Context& context, const catalog::Object& object,
                               base::Duration timeout);

// One store, as another machine would read it. Listings may lag, so this waits a little for an
// object that was just uploaded. The result may still lack it.
absl::StatusOr<Backups> ReadAfterUpload(const Context& context, const std::string& store,
                                        const std::string& object);

// A manifest follows its object. This removes from `bad` the missing ones that have arrived since,
// and waits a little for those of objects that are still in this keeper's spool.
void AwaitLateManifests(const Backups& backups, std::vector<repository::BadCopy>* bad);

}  // namespace ops
