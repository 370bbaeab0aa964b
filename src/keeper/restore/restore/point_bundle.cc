#include "restore/point_bundle.h"

#include <optional>
#include <utility>

#include "base/status.h"
#include "bundle/check.h"
#include "restore/host_bundles.h"

namespace restore {
namespace {

HostBundle ReadBundle(repository::Fetcher& fetcher, const catalog::Object& object,
                      const catalog::Object& snapshot) {
  HostBundle read{.name = object.name, .host = *object.host, .origin = OriginOf(object)};
  const absl::Status status = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(read.tar, fetcher.FetchBytes(object));
    ASSIGN_OR_RETURN(read.undecryptable, bundle::Undecryptable(read.tar, *snapshot.encryptions));
    return absl::OkStatus();
  }();
  read.unread = base::Message(status);
  return read;
}

}  // namespace

HostBundle ReadHostBundle(repository::Fetcher& fetcher, const catalog::HostBundles& host,
                          const catalog::RestorePoint& point) {
  const auto replayed_to = point.segments.empty() ? std::nullopt : std::optional(point.seen.to);
  std::optional<HostBundle> best;
  for (const catalog::Object* object :
       catalog::BundlesToTry(host, *point.base->encryptions, replayed_to)) {
    HostBundle read = ReadBundle(fetcher, *object, *point.base);
    read.newest = object == host.all.back();
    if (read.unread.empty() && read.undecryptable.empty()) return read;
    if (!best.has_value()) best = std::move(read);
  }
  return *std::move(best);
}

}  // namespace restore
