#include "kube/names.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/status.h"
#include "kube/object.h"
#include "kube/schema.h"
#include "text/escape.h"

namespace kube {
namespace {

// Built-in resources are stored under their plural, except for these.
constexpr std::pair<std::string_view, std::string_view> kOddFolders[] = {
    {"nodes", "minions"},
    {"replicationcontrollers", "controllers"},
    {"services", "services/specs"},
    {"endpoints", "services/endpoints"},
    {"ingresses", "ingress"},
    {"customresourcedefinitions", "apiextensions.k8s.io/customresourcedefinitions"},
    {"apiservices", "apiregistration.k8s.io/apiservices"}};
// What kube-apiserver keeps for itself.
constexpr std::string_view kPrivateFolders[] = {"ranges", "masterleases", "peerserverleases"};

std::string_view FolderOf(const Resource& builtin) {
  for (const auto& [plural, folder] : kOddFolders) {
    if (plural == builtin.plural) return folder;
  }
  return builtin.plural;
}

const Resource* BuiltinInFolder(std::string_view folder) {
  static const auto by_folder = [] {
    std::map<std::string_view, const Resource*> folders;
    for (const Resource& each : schema::BuiltinResources()) folders[FolderOf(each)] = &each;
    return folders;
  }();
  const auto found = by_folder.find(folder);
  return found == by_folder.end() ? nullptr : found->second;
}

// `type` is in lower case; `qualifier` is empty, a group, or a version and a group.
bool Answers(const Resource& resource, const std::string& type, std::string_view qualifier) {
  const bool named = type == resource.plural || type == resource.singular ||
                     type == absl::AsciiStrToLower(resource.kind) ||
                     std::count(resource.short_names.begin(), resource.short_names.end(), type) > 0;
  if (!named) return false;
  if (qualifier.empty() || qualifier == resource.group) return true;

  const bool has_version = qualifier.size() > 1 && qualifier[0] == 'v' &&
                           absl::ascii_isdigit(static_cast<unsigned char>(qualifier[1]));
  const size_t dot = qualifier.find('.');
  return has_version &&
         resource.group == (dot == std::string_view::npos ? "" : qualifier.substr(dot + 1));
}

}  // namespace

std::optional<ObjectKey> ParseKey(std::string_view etcd_key, std::string_view root) {
  if (!etcd_key.starts_with(root) || !etcd_key.substr(root.size()).starts_with('/')) {
    return std::nullopt;
  }
  std::string_view rest = etcd_key.substr(root.size() + 1);
  const size_t first = rest.find('/');
  if (first == 0 || first == std::string_view::npos) return std::nullopt;
  const std::string_view head = rest.substr(0, first);
  if (std::count(std::begin(kPrivateFolders), std::end(kPrivateFolders), head) > 0) {
    return std::nullopt;
  }

  // The group of a custom resource always has a dot.
  const bool grouped = head.find('.') != std::string_view::npos;
  const size_t end = grouped || head == "services" ? rest.find('/', first + 1) : first;
  if (end == std::string_view::npos) return std::nullopt;
  ObjectKey key;
  if (const Resource* builtin = BuiltinInFolder(rest.substr(0, end))) {
    key.group = builtin->group;
    key.resource = builtin->plural;
  } else if (grouped) {
    key.group = head;
    key.resource = rest.substr(first + 1, end - first - 1);
  } else if (end == first) {
    key.resource = head;
  }

  rest.remove_prefix(end + 1);
  if (const size_t slash = rest.find('/'); slash != std::string_view::npos && slash > 0) {
    key.ns = rest.substr(0, slash);
    rest.remove_prefix(slash + 1);
  }
  if (key.resource.empty() || rest.empty() || rest.find('/') != std::string_view::npos) {
    return std::nullopt;
  }
  key.name = rest;
  return key;
}

std::string EtcdKey(const ObjectKey& key, std::string_view root) {
  const Resource* builtin = BuiltinResource(key.group, key.resource);
  const std::string folder = builtin != nullptr  ? std::string(FolderOf(*builtin))
                             : key.group.empty() ? key.resource
                                                 : key.group + "/" + key.resource;
  return fmt::format("{}/{}/{}{}{}", root, folder, key.ns, key.ns.empty() ? "" : "/", key.name);
}

const Resource* BuiltinResource(std::string_view group, std::string_view plural) {
  for (const Resource& resource : schema::BuiltinResources()) {
    if (resource.plural == plural && resource.group == group) return &resource;
  }
  return nullptr;
}

std::optional<Resource> ResourceOfCrd(const nlohmann::json& crd) {
  Resource resource{.group = TextAt(crd, "spec.group"),
                    .plural = TextAt(crd, "spec.names.plural"),
                    .singular = TextAt(crd, "spec.names.singular"),
                    .kind = TextAt(crd, "spec.names.kind"),
                    .namespaced = TextAt(crd, "spec.scope") == "Namespaced"};
  if (resource.group.empty() || resource.plural.empty()) return std::nullopt;
  for (const nlohmann::json& name : ListAt(crd, "spec.names.shortNames")) {
    if (name.is_string()) resource.short_names.push_back(name.get<std::string>());
  }
  return resource;
}

absl::StatusOr<Resource> FindResource(std::string_view typed, const std::vector<Resource>& custom) {
  const std::string lower = absl::AsciiStrToLower(base::ToAbsl(typed));
  const size_t dot = lower.find('.');
  const std::string type = lower.substr(0, dot);
  const std::string qualifier = dot == std::string::npos ? "" : lower.substr(dot + 1);
  for (const Resource& resource : schema::BuiltinResources()) {
    if (Answers(resource, type, qualifier)) return resource;
  }

  std::map<std::string, const Resource*> matches;
  for (const Resource& resource : custom) {
    if (!type.empty() && Answers(resource, type, qualifier)) {
      matches[resource.plural + "." + resource.group] = &resource;
    }
  }
  if (matches.size() == 1) return *matches.begin()->second;
  if (matches.empty()) {
    return base::MakeStatus(absl::StatusCode::kNotFound,
                            "unknown resource type \"{}\": use a name that `kubectl "
                            "api-resources` lists, or an etcd key",
                            text::Escape(typed));
  }
  std::string names;
  for (const auto& [name, resource] : matches) names += (names.empty() ? "" : " or ") + name;
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "the resource type \"{}\" is ambiguous: use {}", text::Escape(typed),
                          text::Escape(names));
}

std::string TypeAndName(const ObjectKey& key) {
  if (const Resource* builtin = BuiltinResource(key.group, key.resource)) {
    return builtin->singular + "/" + key.name;
  }
  return fmt::format("{}{}{}/{}", key.resource, key.group.empty() ? "" : ".", key.group, key.name);
}

std::string DisplayName(const ObjectKey& key) {
  return TypeAndName(key) + (key.ns.empty() ? "" : " -n " + key.ns);
}

std::string ShellName(const ObjectKey& key) {
  return text::ShellQuote(TypeAndName(key)) +
         (key.ns.empty() ? "" : " -n " + text::ShellQuote(key.ns));
}

std::string CountOf(size_t count, std::string_view group, std::string_view plural) {
  const Resource* builtin = BuiltinResource(group, plural);
  if (builtin == nullptr) {
    return fmt::format("{} {}{}{}", count, plural, group.empty() ? "" : ".", group);
  }
  std::string name = builtin->kind;
  if (plural == "persistentvolumeclaims")
    return fmt::format("{} PVC{}", count, count == 1 ? "" : "s");
  if (count != 1) {
    // The plural, with the capitals of the kind.
    name.pop_back();
    name += plural.substr(std::min(name.size(), plural.size()));
  }
  return fmt::format("{} {}", count, name);
}

}  // namespace kube
