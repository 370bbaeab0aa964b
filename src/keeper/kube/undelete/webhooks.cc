#include "undelete/webhooks.h"

#include <fmt/format.h>

#include <algorithm>

#include "kube/metadata.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

constexpr std::string_view kSilenceLead = "failed calling webhook \"";

bool RuleLists(const Json& rule, const char* field, const std::string& value) {
  const Json& list = kube::ListAt(rule, field);
  return std::any_of(list.begin(), list.end(),
                     [&](const Json& one) { return one == value || one == "*" || one == "*/*"; });
}

bool MakesPods(const Step& step) {
  return (IsWorkload(step.key) || IsJob(step.key)) && kube::At(step.object, "spec.replicas") != 0;
}

}  // namespace

kube::ObjectKey Webhook::Service() const {
  return {.resource = "services",
          .ns = kube::TextAt(settings, "clientConfig.service.namespace"),
          .name = kube::TextAt(settings, "clientConfig.service.name")};
}

bool Webhook::Intercepts(const kube::ObjectKey& key, const Json& labels,
                         const Json& namespace_labels) const {
  // The API server exempts these, so that a broken webhook can be removed.
  if (key.group == "admissionregistration.k8s.io") return false;
  const Json& rules = kube::ListAt(settings, "rules");
  const bool ruled = std::any_of(rules.begin(), rules.end(), [&](const Json& rule) {
    return RuleLists(rule, "operations", "CREATE") && RuleLists(rule, "apiGroups", key.group) &&
           RuleLists(rule, "resources", key.resource) &&
           kube::At(rule, "scope") != (key.ns.empty() ? "Namespaced" : "Cluster");
  });
  const bool in_namespace = key.IsNamespace() || !key.ns.empty();
  return ruled && kube::Selects(kube::At(settings, "objectSelector"), labels) &&
         (!in_namespace || kube::Selects(kube::At(settings, "namespaceSelector"),
                                         key.IsNamespace() ? labels : namespace_labels));
}

bool Webhook::InterceptsPods(const Step& step, const Json& namespace_labels) const {
  return MakesPods(step) &&
         Intercepts({.resource = "pods", .ns = step.key.ns},
                    kube::At(step.object, "spec.template.metadata.labels"), namespace_labels);
}

bool Webhook::IsBlamedBy(std::string_view refusal) const {
  const auto says = [&](std::string_view words) { return refusal.find(words) != refusal.npos; };
  const kube::ObjectKey service = Service();
  const std::string url = service.name.empty()
                              ? kube::TextAt(settings, "clientConfig.url")
                              : fmt::format("https://{}.{}.svc", service.name, service.ns);
  return says(fmt::format("{}{}\"", kSilenceLead, Name())) && (says(url) || !says("https://"));
}

std::string Webhook::Advice() const {
  return fmt::format(
      "run `kubectl delete {0}`, repeat this command, and once the server runs, `undelete {0}`",
      kube::ShellName(configuration));
}

std::vector<Webhook> StrictWebhooks(const kube::ObjectKey& key, const Json& configuration) {
  std::vector<Webhook> webhooks;
  for (const Json& settings : kube::ListAt(configuration, "webhooks")) {
    if (kube::At(settings, "failurePolicy") != "Ignore") webhooks.push_back({key, settings});
  }
  return webhooks;
}

bool IsNeededByServer(const Step& step, const kube::ObjectKey& key, const Json& service) {
  if (step.key == key || step.key == NamespaceOf(key)) return true;
  const Json& selector = kube::At(service, "spec.selector");
  return step.key.ns == key.ns && MakesPods(step) && !selector.empty() &&
         kube::Selects({{"matchLabels", selector}},
                       kube::At(step.object, "spec.template.metadata.labels"));
}

bool IsPassingRefusal(std::string_view refusal) {
  const auto says = [&](std::string_view words) { return refusal.find(words) != refusal.npos; };
  return says(kSilenceLead) || says("conversion webhook for ") || says("status unknown for quota");
}

}  // namespace undelete
