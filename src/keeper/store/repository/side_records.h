// Copies and checks the signed objects that lie beside a cluster's folder, which no log records:
// audit entries, verdicts, results of drills, recovery reports, ends of timelines and the
// retention. Blocking; any thread.
#pragma once

#include <cstdint>
#include <vector>

#include "repository/repository.h"

namespace repository {

// Brings each one to the `stores` that lack it, and with `check` to those whose copy is damaged.
// Returns how many it wrote, and adds to `failed`. What no store has intact is left to
// CheckSideRecords.
uint64_t CopySideRecords(const Repository& backups,
                         const std::vector<ledger::ReadableStore>& stores, bool check,
                         std::vector<BadCopy>* failed);

// The copies that are damaged or cannot be read. Whose signature they have does not matter here.
std::vector<BadCopy> CheckSideRecords(const Repository& backups,
                                      const std::vector<ledger::ReadableStore>& stores);

// What a diary or a later copy of an audit log names, and no store has: once for each store.
// Requires that all stores of `loaded` were read.
std::vector<BadCopy> MissingSideRecords(const Repository& loaded);

}  // namespace repository
