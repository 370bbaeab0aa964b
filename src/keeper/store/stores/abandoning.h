// No deadline ends a system call on a dead NFS mount. So such calls are made on a thread of their
// own, which is left behind once their deadline has passed. Until it returns, all calls for that
// folder fail at once, through whichever store of this process. Thread-safe.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "stores/store.h"

namespace stores {

// Returns what `open` does, or DeadlineExceeded. `open` may outlive the call.
absl::StatusOr<std::unique_ptr<Store>> OpenUnlessHung(
    const std::string& folder, const base::Clock& clock,
    std::function<absl::StatusOr<std::unique_ptr<Store>>()> open);

// The same for every call of `inner`, at the cost of a thread for each. One that is left behind
// keeps `inner` alive, and no longer touches its arguments. `clock` outlives the store.
std::unique_ptr<Store> Abandoning(std::shared_ptr<Store> inner, std::string folder,
                                  const base::Clock& clock);

}  // namespace stores
