#include "recover/encryption.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/status.h"
#include "kube/object.h"
#include "recover/terms.h"

namespace recover {
namespace {

using nlohmann::json;

struct EncryptionRule {
  std::vector<std::string> resources;  // "secrets", "widgets.example.com", "*.apps", "*." or "*.*"
  std::vector<json> providers;
  bool operator==(const EncryptionRule&) const = default;
};
using EncryptionRules = std::vector<EncryptionRule>;

json IdentityProvider() { return {{"identity", json::object()}}; }

absl::StatusOr<EncryptionRules> RulesOf(const std::string& config) {
  EncryptionRules rules;
  if (config.empty()) return rules;
  ASSIGN_OR_RETURN(const json document, ParseDocument(config));
  for (const json& item : kube::ListAt(document, "resources")) {
    EncryptionRule& rule = rules.emplace_back();
    for (const json& name : kube::ListAt(item, "resources")) {
      if (name.is_string()) rule.resources.push_back(name.get<std::string>());
    }
    for (const json& provider : kube::ListAt(item, "providers")) rule.providers.push_back(provider);
  }
  if (rules.empty()) return absl::InvalidArgumentError("it is no encryption configuration");
  return rules;
}

bool CoversResource(const std::string& pattern, const std::string& resource) {
  const size_t dot = resource.find('.');
  return pattern == resource || pattern == "*.*" ||
         pattern == (dot == std::string::npos ? "*." : "*" + resource.substr(dot));
}

// The first one that covers all of `resource`; nullptr if none does.
EncryptionRule* RuleFor(EncryptionRules& rules, const std::string& resource) {
  for (EncryptionRule& rule : rules) {
    for (const std::string& pattern : rule.resources) {
      if (CoversResource(pattern, resource)) return &rule;
    }
  }
  return nullptr;
}

void AddProvider(const json& provider, EncryptionRule* rule) {
  const std::string name = kube::TextAt(provider, "kms.name");
  const auto is_same = [&](const json& one) {
    return one == provider || (!name.empty() && kube::TextAt(one, "kms.name") == name);
  };
  if (std::ranges::none_of(rule->providers, is_same)) rule->providers.push_back(provider);
}

absl::Status CheckKmsNames(const EncryptionRules& rules) {
  std::set<std::string> names;
  for (const EncryptionRule& rule : rules) {
    for (const json& provider : rule.providers) {
      const std::string name = kube::TextAt(provider, "kms.name");
      if (kube::TextAt(provider, "kms.apiVersion") == "v2" && !names.insert(name).second)
        return absl::InvalidArgumentError("two rules would need the KMS provider " + name);
    }
  }
  return absl::OkStatus();
}

// Calls `visit(keys, is_it)` for each provider's list of keys. `is_it(key)` has that prefix.
template <typename Visit>
void ForEachKeyList(EncryptionRules& rules, const std::string& prefix, Visit visit) {
  for (EncryptionRule& rule : rules) {
    for (json& provider : rule.providers) {
      for (const std::string type : {"aescbc", "aesgcm", "secretbox"}) {
        if (kube::ListAt(provider, type + ".keys").empty()) continue;
        visit(provider[type]["keys"], [&](const json& key) {
          return prefix == "k8s:enc:" + type + ":v1:" + kube::TextAt(key, "name") + ":";
        });
      }
    }
  }
}

absl::StatusOr<std::string> WithRules(const std::string& config, const EncryptionRules& rules) {
  ASSIGN_OR_RETURN(json document, ParseDocument(config));
  document["resources"] = json::array();
  for (const EncryptionRule& rule : rules)
    document["resources"].push_back({{"resources", rule.resources}, {"providers", rule.providers}});
  return DocumentText(document, config);
}

absl::StatusOr<std::string> MergeRules(const std::string& config, const std::string& earlier,
                                       absl::FunctionRef<bool(const json&)> wanted) {
  ASSIGN_OR_RETURN(const EncryptionRules before, RulesOf(config));
  ASSIGN_OR_RETURN(EncryptionRules theirs, RulesOf(earlier));
  EncryptionRules ours = before, both = theirs;
  both.insert(both.end(), before.begin(), before.end());
  const EncryptionRule plain{.providers = {IdentityProvider()}};
  for (const EncryptionRule& naming : both) {
    // A rule that an earlier one covers would be refused, so only the rest gets a new one.
    EncryptionRule rest = plain;
    for (const std::string& resource : naming.resources) {
      const EncryptionRule* const old = RuleFor(theirs, resource);
      EncryptionRule* const rule = RuleFor(ours, resource);
      if (rule == nullptr) rest.resources.push_back(resource);
      for (const json& provider : (old != nullptr ? *old : plain).providers) {
        if (wanted(provider)) AddProvider(provider, rule != nullptr ? rule : &rest);
      }
    }
    if (rest.providers.size() > 1) ours.push_back(rest);
  }
  if (ours == before) return config;
  RETURN_IF_ERROR(CheckKmsNames(ours));
  return WithRules(config, ours);
}

std::set<std::string> KeysOfRules(const EncryptionRules& rules) {
  std::set<std::string> keys;
  for (const EncryptionRule& rule : rules) {
    for (const json& provider : rule.providers) {
      if (provider.contains("kms")) keys.insert("kms " + kube::TextAt(provider, "kms.name"));
      for (const std::string type : {"aescbc", "aesgcm", "secretbox"}) {
        for (const json& key : kube::ListAt(provider, type + ".keys"))
          keys.insert(type + " " + kube::TextAt(key, "name") + " " + kube::TextAt(key, "secret"));
      }
    }
  }
  return keys;
}

}  // namespace

absl::StatusOr<std::string> WithProvidersOf(const std::string& config, const std::string& earlier) {
  return MergeRules(config, earlier, [](const json&) { return true; });
}

absl::StatusOr<std::string> WithPlainTextOf(const std::string& config, const std::string& earlier) {
  return MergeRules(config, earlier, [](const json& one) { return one.contains("identity"); });
}

absl::StatusOr<std::string> WithSecretsOf(const std::string& config, const std::string& earlier,
                                          const std::string& prefix) {
  ASSIGN_OR_RETURN(EncryptionRules ours, RulesOf(config));
  ASSIGN_OR_RETURN(EncryptionRules theirs, RulesOf(earlier));
  const auto keys_in = [&](EncryptionRules& rules) {
    std::vector<json> found;
    ForEachKeyList(rules, prefix, [&](const json& keys, const auto& is_it) {
      for (const json& key : keys) {
        if (is_it(key) && std::ranges::count(found, key) == 0) found.push_back(key);
      }
    });
    return found;
  };
  const std::vector<json> wanted = keys_in(theirs), present = keys_in(ours);
  if (wanted.empty()) return absl::InvalidArgumentError("no API server had a secret for " + prefix);
  if (present.empty() || present == wanted) return config;
  ForEachKeyList(ours, prefix, [&](json& keys, const auto& is_it) {
    json changed = json::array();
    for (const json& key : keys) {
      if (!is_it(key)) {
        changed.push_back(key);
      } else if (std::none_of(changed.begin(), changed.end(), is_it)) {
        for (const json& one : wanted) changed.push_back(one);
      }
    }
    keys = std::move(changed);
  });
  return WithRules(config, ours);
}

bool HasKeysOf(const std::string& config, const std::string& other) {
  const auto ours = RulesOf(config), theirs = RulesOf(other);
  return !ours.ok() || !theirs.ok() ||
         std::ranges::includes(KeysOfRules(*ours), KeysOfRules(*theirs));
}

}  // namespace recover
