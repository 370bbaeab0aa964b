#include "catalog/secrets.h"

#include <string_view>

namespace catalog {

std::map<std::string, KeyNames> SecretsByKey(const KeyNames& entries) {
  constexpr std::string_view kLead = "secret ";
  std::map<std::string, KeyNames> secrets;
  for (const std::string& entry : entries) {
    if (entry.starts_with(kLead))
      secrets[entry.substr(entry.find(' ', kLead.size()) + 1)].insert(entry);
  }
  return secrets;
}

KeyNames PresentSecrets(const Inventory& inventory) {
  KeyNames present;
  for (const HostBundles& host : BundlesByHost(inventory)) {
    for (auto& [key, secrets] : SecretsByKey(*host.all.back()->encryptions)) present.merge(secrets);
  }
  return present;
}

KeyNames ReplacedSecrets(const HostBundles& host) {
  KeyNames entries, replaced;
  for (const Object* bundle : host.all)
    entries.insert(bundle->encryptions->begin(), bundle->encryptions->end());
  for (auto& [key, secrets] : SecretsByKey(entries)) {
    if (secrets.size() > 1) replaced.merge(secrets);
  }
  return replaced;
}

}  // namespace catalog
