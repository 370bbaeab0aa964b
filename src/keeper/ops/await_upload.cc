#include "ops/await_upload.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <set>
#include <thread>

#include "base/status.h"
#include "repository/writer.h"

namespace ops {
namespace {

constexpr base::Duration kSpoolPollEvery = std::chrono::milliseconds(20);
constexpr base::Duration kStorePollEvery = std::chrono::seconds(1);
constexpr base::Duration kListingLagMax = std::chrono::seconds(30);
// For requests that only serve to word an error.
constexpr base::Duration kDiagnosisTimeout = std::chrono::seconds(5);

absl::StatusOr<std::set<std::string>> StoresWithout(const std::string& name, const Backups& backups,
                                                    const repository::OpenOptions& options) {
  ASSIGN_OR_RETURN(const Backups stored, backups.Read(options));
  std::set<std::string> missing(backups.cluster().stores.begin(), backups.cluster().stores.end());
  for (const catalog::Object& object : stored.inventory().objects) {
    if (object.name != name) continue;
    for (const std::string& store : object.stores) missing.erase(store);
  }
  return missing;
}

absl::Status UnfinishedUploadError(const Backups& backups, const std::string& name) {
  ASSIGN_OR_RETURN(
      std::set<std::string> missing,
      StoresWithout(name, backups, {.stores_alone = true, .timeout = kDiagnosisTimeout}));
  if (missing.empty()) missing = {"every store"};
  return base::MakeStatus(
      absl::StatusCode::kDeadlineExceeded,
      "not yet stored in {}; the daemon keeps trying while it runs, and its log says why",
      fmt::join(missing, ", "));
}

}  // namespace

absl::Status AwaitDaemonUpload(const Context& context, const catalog::Object& object,
                               base::Duration timeout) {
  const base::Clock& clock = context.env.clock;
  const base::Duration end = clock.Monotonic() + timeout;
  const Backups backups = Backups::Of(context.env, context.config, context.cluster);
  RETURN_IF_ERROR(repository::Readable(backups.Connect()).status());

  // A reader cannot tell from the stores whether an upload has steps left. The spool can.
  const std::string spooled = repository::SpooledPath(context.config, context.cluster, object);
  while (base::Exists(context.env.files, spooled)) {
    if (clock.Monotonic() > end) return UnfinishedUploadError(backups, object.name);
    std::this_thread::sleep_for(kSpoolPollEvery);
  }

  // An object also leaves the spool when the daemon gives up on a store.
  while (true) {
    ASSIGN_OR_RETURN(const std::set<std::string> missing,
                     StoresWithout(object.name, backups, {.stores_alone = true}));
    if (missing.empty()) return absl::OkStatus();
    if (clock.Monotonic() > end) {
      return base::MakeStatus(
          absl::StatusCode::kDeadlineExceeded,
          "not found in {}: see the daemon's log, and restart the daemon if the store is new",
          fmt::join(missing, ", "));
    }
    std::this_thread::sleep_for(kStorePollEvery);
  }
}

absl::StatusOr<Backups> ReadAfterUpload(const Context& context, const std::string& store,
                                        const std::string& object) {
  const base::Duration end = context.env.clock.Monotonic() + kListingLagMax;
  ASSIGN_OR_RETURN(Backups alone, Backups::Open(context.env, context.config, context.cluster,
                                                {.mark_missing = true, .only_store = store}));
  // A simulation has no threads, and must not wait in real time.
  while (context.env.threads && !FindObject(alone.inventory(), object).ok() &&
         context.env.clock.Monotonic() < end) {
    std::this_thread::sleep_for(kStorePollEvery);
    RETURN_IF_ERROR(alone.Reload());
  }
  return alone;
}

}  // namespace ops
