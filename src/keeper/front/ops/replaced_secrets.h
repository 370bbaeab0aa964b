// Where the secret of a key of Kubernetes' encryption at rest was replaced under the same name,
// only the values can tell which secret they need. Blocking.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "catalog/bundles.h"
#include "catalog/plan.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "restore/point_bundle.h"

namespace ops {

struct ChosenSecrets {
  struct Choice {
    catalog::KeyNames secrets;  // as in catalog/secrets.h
    std::string origin;         // for people
    std::string tar;            // of files that have them
  };
  std::map<std::string, Choice> by_key;  // by prefix; only keys that have had several secrets
  std::vector<std::string> lacks;        // what stays unreadable, or unknown; a line each
};

// Tries the secrets in the bundles, and in `in_place` (tars of the hosts' present files), on the
// point's values. Builds its db only if a key has had several.
ChosenSecrets ChooseSecrets(const Context& context, const Backups& backups,
                            repository::Fetcher& fetcher, const catalog::RestorePoint& point,
                            const std::vector<std::string>& in_place = {});

// As restore::ReadHostBundle, among the bundles that have no other secret than the chosen ones.
restore::HostBundle ReadBundleWith(const ChosenSecrets& chosen, repository::Fetcher& fetcher,
                                   const catalog::HostBundles& host,
                                   const catalog::RestorePoint& point);

}  // namespace ops
