// What Kubernetes objects are called: in etcd, and by kubectl. Pure functions and values.
#pragma once

#include <compare>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace kube {

// The default of kube-apiserver's --etcd-prefix.
inline constexpr std::string_view kDefaultRoot = "/registry";

// One type of object.
struct Resource {
  std::string group;     // "apps"; empty for the core group
  std::string plural;    // "deployments"
  std::string singular;  // "deployment"
  std::string kind;      // "Deployment"
  std::vector<std::string> short_names;
  bool namespaced = false;
};

// One object.
struct ObjectKey {
  std::string group;
  std::string resource;  // the plural
  std::string ns;        // empty: cluster-scoped
  std::string name;

  bool Is(std::string_view of_group, std::string_view plural) const {
    return group == of_group && resource == plural;
  }
  bool IsNamespace() const { return Is("", "namespaces"); }
  bool IsCrd() const { return Is("apiextensions.k8s.io", "customresourcedefinitions"); }
  friend auto operator<=>(const ObjectKey&, const ObjectKey&) = default;
};

// "/registry/minions/a" is the node a. Nothing for keys that hold no API object, such as
// "compact_rev_key" and "/registry/ranges/serviceips". Needs neither the value nor a CRD. A
// built-in resource that is newer than the schema table gets an empty group.
std::optional<ObjectKey> ParseKey(std::string_view etcd_key, std::string_view root = kDefaultRoot);
// The reverse. With an empty name, the prefix of the resource's objects in `ns`, or of all of them.
std::string EtcdKey(const ObjectKey& key, std::string_view root = kDefaultRoot);

// nullptr for custom resources.
const Resource* BuiltinResource(std::string_view group, std::string_view plural);
// What a CustomResourceDefinition defines; nothing if `crd` is none.
std::optional<Resource> ResourceOfCrd(const nlohmann::json& crd);

// The resource that kubectl means by "deploy", "Deployment", "deployments.apps" or
// "deployments.v1.apps". Built-in resources win over `custom`. NotFound if there is none,
// InvalidArgument if custom resources of several groups match.
absl::StatusOr<Resource> FindResource(std::string_view typed, const std::vector<Resource>& custom);

// "deployment/web", "certificates.cert-manager.io/web". Not escaped.
std::string TypeAndName(const ObjectKey& key);
// The same with " -n shop" where there is a namespace. Not escaped.
std::string DisplayName(const ObjectKey& key);
// DisplayName as arguments of a shell command.
std::string ShellName(const ObjectKey& key);
// "1 Deployment", "6 Deployments", "2 PVCs", "3 certificates.cert-manager.io".
std::string CountOf(size_t count, std::string_view group, std::string_view plural);

}  // namespace kube
