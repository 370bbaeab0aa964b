#include "provision/store_edit.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "base/status.h"
#include "engine/edit.h"

namespace provision {
namespace {

size_t IndexOfStore(const config::Config& config, const config::Store& store) {
  return static_cast<size_t>(config.FindStore(store.name) - config.stores.data());
}

}  // namespace

absl::StatusOr<nlohmann::json> EntryOfStore(const std::string& text, const config::Config& config,
                                            const config::Store& store) {
  ASSIGN_OR_RETURN(nlohmann::json document, engine::ParseDocument(text));
  return std::move(document["stores"][IndexOfStore(config, store)]);
}

absl::StatusOr<std::string> WithStoreReplaced(const std::string& text, const config::Config& config,
                                              const config::Store& old, nlohmann::json entry,
                                              const std::string& only_for) {
  ASSIGN_OR_RETURN(nlohmann::json document, engine::ParseDocument(text));
  const auto keeps_it = [&](const config::Cluster& one) {
    return !only_for.empty() && one.name != only_for &&
           std::ranges::count(one.stores, old.name) > 0;
  };
  entry["name"] = old.name;
  if (std::ranges::none_of(config.clusters, keeps_it)) {
    document["stores"][IndexOfStore(config, old)] = std::move(entry);
    return engine::DocumentText(document, text);
  }
  std::string name = old.name;
  for (int n = 2; config.FindStore(name) != nullptr; ++n) name = fmt::format("{}-{}", old.name, n);
  entry["name"] = name;
  document["stores"].push_back(std::move(entry));
  for (size_t i = 0; i < config.clusters.size(); ++i) {
    std::vector<std::string> names = config.clusters[i].stores;
    if (config.clusters[i].name == only_for) std::ranges::replace(names, old.name, name);
    document["clusters"][i]["stores"] = names;
  }
  return engine::DocumentText(document, text);
}

}  // namespace provision
