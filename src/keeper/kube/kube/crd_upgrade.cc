// kube-apiserver still stores CustomResourceDefinitions as v1beta1, a version that it has not
// served since Kubernetes 1.22.
#include <utility>

#include "kube/codecs.h"

namespace kube {
namespace {

// Null if there is none.
nlohmann::json TakeMember(nlohmann::json& object, const char* name) {
  const auto member = object.find(name);
  if (member == object.end()) return nullptr;
  nlohmann::json value = std::move(*member);
  object.erase(member);
  return value;
}

void UpgradeVersion(const nlohmann::json& shared, nlohmann::json& version) {
  if (!version.is_object()) return;
  version.update(shared);
  if (ListAt(version, "additionalPrinterColumns").empty()) return;
  for (nlohmann::json& column : version["additionalPrinterColumns"]) {
    if (nlohmann::json path = TakeMember(column, "JSONPath"); !path.is_null()) {
      column["jsonPath"] = std::move(path);
    }
  }
}

void UpgradeConversion(nlohmann::json& conversion) {
  nlohmann::json client = TakeMember(conversion, "webhookClientConfig");
  nlohmann::json versions = TakeMember(conversion, "conversionReviewVersions");
  if (client.is_null() && versions.empty()) return;
  conversion["webhook"] = {{"conversionReviewVersions", std::move(versions)}};
  if (!client.is_null()) conversion["webhook"]["clientConfig"] = std::move(client);
}

}  // namespace

void UpgradeCrd(nlohmann::json& object) {
  if (At(object, "apiVersion") != "apiextensions.k8s.io/v1beta1" ||
      At(object, "kind") != "CustomResourceDefinition") {
    return;
  }
  object["apiVersion"] = "apiextensions.k8s.io/v1";
  if (!At(object, "spec").is_object()) return;
  nlohmann::json& spec = object["spec"];

  // What all versions share is stored once.
  nlohmann::json shared = nlohmann::json::object();
  for (const char* name :
       {"validation", "subresources", "additionalPrinterColumns", "selectableFields"}) {
    if (nlohmann::json value = TakeMember(spec, name); !value.is_null()) {
      shared[std::string_view(name) == "validation" ? "schema" : name] = std::move(value);
    }
  }
  const nlohmann::json only_version = TakeMember(spec, "version");
  if (ListAt(spec, "versions").empty()) {
    spec["versions"] = nlohmann::json::array();
    spec["versions"].push_back({{"name", only_version}, {"served", true}, {"storage", true}});
  }
  for (nlohmann::json& version : spec["versions"]) UpgradeVersion(shared, version);

  if (spec.contains("conversion")) UpgradeConversion(spec["conversion"]);
  if (At(spec, "preserveUnknownFields") == false) spec.erase("preserveUnknownFields");
}

}  // namespace kube
