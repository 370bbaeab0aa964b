#include "ops/await_upload.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <thread>
#include <vector>

#include "base/status.h"
#include "ledger/names.h"
#include "ledger/sidecars.h"
#include "repository/writer.h"

namespace ops {
namespace {

constexpr base::Duration kSpoolPollEvery = std::chrono::milliseconds(20);
constexpr base::Duration kStorePollEvery = std::chrono::seconds(1);
constexpr base::Duration kListingLagMax = std::chrono::seconds(30);
constexpr base::Duration kManifestStatTimeout = std::chrono::seconds(5);
constexpr base::Duration kLateManifestsWaitMax = std::chrono::seconds(30);

// A store restores an object alone once it has the manifest, which is written after the object.
bool HasManifestOf(const Context& context, const repository::OpenedStore& store,
                   const std::string& object) {
  const auto deadline = stores::Deadline::In(context.env.clock, kManifestStatTimeout);
  return store.store != nullptr && store.store->Stat(ledger::ManifestName(object), deadline).ok();
}

// For a daemon that is done with the object. It may have given up on a store.
absl::Status AwaitRecords(const Backups& backups, const std::string& name, base::Duration end) {
  while (true) {
    ASSIGN_OR_RETURN(const Backups stored, backups.Read({.stores_alone = true}));
    std::vector<std::string> missing = backups.cluster().stores;
    if (const auto object = FindObject(stored.inventory(), name); object.ok())
      std::erase_if(missing, [&](const auto& store) { return (*object)->stores.contains(store); });
    if (missing.empty()) return absl::OkStatus();
    if (backups.env().clock.Monotonic() > end) {
      return base::MakeStatus(absl::StatusCode::kDeadlineExceeded,
                              "not found in {}, and no longer in the spool: run `copy`, and "
                              "restart the daemon if the store is new",
                              fmt::join(missing, ", "));
    }
    std::this_thread::sleep_for(kStorePollEvery);
  }
}

bool ManifestArrives(const Backups& backups, const repository::BadCopy& bad, base::Duration end) {
  const std::string name = ledger::ObjectOfSidecar(bad.name).value_or("");
  if (!absl::IsNotFound(bad.why) || name.empty() || ledger::ManifestName(name) != bad.name)
    return false;
  const auto object = FindObject(backups.inventory(), name);
  const auto store = std::ranges::find(backups.readable(), bad.store, &ledger::ReadableStore::name);
  if (!object.ok() || store == backups.readable().end()) return false;

  const repository::Environment env = backups.env();
  const std::string spooled =
      repository::SpooledPath(backups.config(), backups.cluster(), **object);
  while (true) {
    // Before the request, because the spool is cleared after the manifest is stored.
    const bool uploading = base::Exists(env.files, spooled);
    const auto manifest = ledger::ReadManifest(*store->store, **object, backups.catalog().trusted,
                                               backups.Deadlines()());
    if (manifest.ok() || !uploading || !env.threads || env.clock.Monotonic() >= end)
      return manifest.ok();
    std::this_thread::sleep_for(kStorePollEvery);
  }
}

}  // namespace

absl::Status AwaitDaemonUpload(const Context& context, const catalog::Object& object,
                               base::Duration timeout) {
  const base::Clock& clock = context.env.clock;
  const base::Duration end = clock.Monotonic() + timeout;
  const Backups backups = Backups::Of(context.env, context.config, context.cluster);
  std::vector<repository::OpenedStore> waiting = backups.Connect();
  RETURN_IF_ERROR(repository::Readable(waiting).status());

  // The catalog cannot tell whether an upload has steps left, so it is not read before its end.
  const std::string spooled = repository::SpooledPath(context.config, context.cluster, object);
  base::Duration ask_at = clock.Monotonic() + kStorePollEvery;
  for (; base::Exists(context.env.files, spooled); std::this_thread::sleep_for(kSpoolPollEvery)) {
    const base::Duration now = clock.Monotonic();
    if (now < std::min(ask_at, end)) continue;
    ask_at = now + kStorePollEvery;
    // The daemon may be waiting for a store that is no longer configured.
    std::erase_if(waiting,
                  [&](const auto& store) { return HasManifestOf(context, store, object.name); });
    if (waiting.empty()) return absl::OkStatus();
    if (now < end) continue;
    std::set<std::string> names;
    for (const repository::OpenedStore& store : waiting) names.insert(store.name);
    return base::MakeStatus(
        absl::StatusCode::kDeadlineExceeded,
        "not yet stored in {}; the daemon keeps trying while it runs, and its log says why",
        fmt::join(names, ", "));
  }
  return AwaitRecords(backups, object.name, end);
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

void AwaitLateManifests(const Backups& backups, std::vector<repository::BadCopy>* bad) {
  const base::Clock& clock = backups.env().clock;
  const base::Duration end = clock.Monotonic() + kLateManifestsWaitMax;
  std::erase_if(*bad, [&](const repository::BadCopy& copy) {
    return clock.Monotonic() < end && ManifestArrives(backups, copy, end);
  });
}

}  // namespace ops
