#include "undelete/relocate.h"

#include <fmt/format.h>

#include <set>

#include "base/base64.h"
#include "base/status.h"
#include "kube/metadata.h"
#include "text/escape.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

// Empty if the object can be copied.
const char* WhyNotCopied(const Step& step) {
  if (kube::ParseReleaseRecord(step.key).has_value()) {
    return "Helm would use it to change the original namespace";
  }
  const bool needed = step.key.IsNamespace() || step.key.IsCrd();
  return step.key.ns.empty() && !needed ? "not in a namespace, so it has no copy" : "";
}

void DropAddresses(Json& service) {
  if (!IsHeadless(service)) {
    EraseNames(service, {"spec"}, {"clusterIP", "clusterIPs"});
  }
  EraseNames(service, {"spec"}, {"healthCheckNodePort", "loadBalancerIP", "externalIPs"});
  if (kube::ListAt(service, "spec.ports").empty()) return;
  for (Json& port : service["spec"]["ports"]) kube::EraseAt(port, "nodePort");
}

// For the object to create, and for the one to revert to.
void Rewrite(const kube::ObjectKey& key, const std::string& source, const std::string& target,
             Json& object) {
  kube::MemberAt(object, {"metadata", key.IsNamespace() ? "name" : "namespace"}) = target;
  if (key.IsNamespace()) {
    kube::MemberAt(object, {"metadata", "labels", "kubernetes.io/metadata.name"}) = target;
  }
  if (kube::AnnotationOf(object, kube::kReleaseNamespaceAnnotation) == source) {
    object["metadata"]["annotations"][kube::kReleaseNamespaceAnnotation] = target;
  }
  if (key.Is("", "services")) DropAddresses(object);
  if (key.Is("", "secrets") && kube::At(object, "type") == "kubernetes.io/service-account-token") {
    DropToken(object);
    kube::MemberAt(object, {"data", "namespace"}) = base::EncodeBase64(target);
  }
  if (IsClaim(key)) UnbindClaim(object);
  if (key.resource == "rolebindings" && !kube::ListAt(object, "subjects").empty()) {
    for (Json& subject : object["subjects"]) {
      if (kube::At(subject, "namespace") == source) subject["namespace"] = target;
    }
  }
}

}  // namespace

absl::Status MoveIntoNamespace(const std::string& target, Plan* plan) {
  std::set<std::string> sources;
  for (const Step& step : plan->steps) {
    sources.insert(step.key.IsNamespace() ? step.key.name : step.key.ns);
  }
  sources.erase("");
  if (sources.size() != 1 || sources.contains(target)) {
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument, "--into-namespace {}: {}", text::Escape(target),
        sources.empty()      ? "no object of a namespace is selected"
        : sources.size() > 1 ? "the selected objects are in several namespaces; select one with -n"
                             : "the objects are of that namespace; leave the flag out");
  }
  const std::string& source = *sources.begin();
  const auto move = [&](kube::ObjectKey& key) {
    if (key.ns == source) key.ns = target;
    if (key.IsNamespace() && key.name == source) key.name = target;
  };

  std::vector<Step> copies;
  for (Step& step : plan->steps) {
    if (const std::string why = WhyNotCopied(step); !why.empty()) {
      if (step.role != Step::Role::kSelected) continue;
      plan->left_out.items.push_back({.key = step.key, .action = Action::kSkip, .detail = why});
      continue;
    }
    Step& copy = copies.emplace_back(std::move(step));
    if (copy.key.IsCrd()) {
      copy.revert = false;
      continue;
    }
    move(copy.key);
    for (kube::ObjectKey& key : copy.parts) move(key);
    for (kube::ObjectKey& key : copy.workloads) move(key);
    for (kube::ObjectKey& key : copy.former_pods) move(key);
    if (const std::string volume = kube::TextAt(copy.object, "spec.volumeName");
        IsClaim(copy.key) && !volume.empty()) {
      copy.caveats = {fmt::format(
          "{} asks for a new, empty volume: persistentvolume/{} stays with namespace {}",
          kube::DisplayName(copy.key), volume, source)};
    }
    if (copy.key.Is("networking.k8s.io", "ingresses")) {
      copy.caveats.push_back(
          fmt::format("{} has the hosts of the original, and may get its traffic",
                      kube::DisplayName(copy.key)));
    }
    Rewrite(copy.key, source, target, copy.object);
    Rewrite(copy.key, source, target, copy.original);
  }
  plan->steps = std::move(copies);
  for (auto& [uid, key] : plan->owners) move(key);
  return absl::OkStatus();
}

}  // namespace undelete
