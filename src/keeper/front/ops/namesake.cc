#include "ops/namesake.h"

#include <fmt/format.h>

#include <algorithm>

#include "config/kit.h"
#include "ops/error.h"
#include "repository/store_contents.h"

namespace ops {

absl::Status CheckNoNamesake(repository::Environment env, const std::string& kit,
                             const std::string& name, const std::vector<config::Store>& earlier,
                             IfUnknown if_unknown) {
  const bool assumed = if_unknown == IfUnknown::kInUse;
  const auto is_in_use = [&](const config::Store& store) {
    if (assumed && store.type != config::Store::Type::kS3) return true;
    const auto held = repository::ClustersIn(env, store);
    return held.ok() ? std::ranges::count(*held, name) > 0 : assumed;
  };
  const auto used = std::ranges::find_if(earlier, is_in_use);
  if (used == earlier.end()) return absl::OkStatus();
  return Failure(kUnsafe,
                 fmt::format("{} has a cluster `{}` already, in {}. For another cluster, give "
                             "another --name; for the same one, give that store too",
                             kit, name, config::PortableLocation(*used).location));
}

}  // namespace ops
