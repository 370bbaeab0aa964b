#include "changes/describe.h"

#include <fmt/format.h>

#include <algorithm>

#include "kube/helm.h"
#include "text/escape.h"
#include "text/format.h"

namespace changes {
namespace {

constexpr size_t kTypesNamed = 3;

// " (31 Secrets, 6 Deployments, 2 PVCs, ...)".
std::string TypesText(const Entry& entry) {
  std::vector<std::pair<std::pair<std::string, std::string>, uint64_t>> types(entry.types.begin(),
                                                                              entry.types.end());
  std::stable_sort(types.begin(), types.end(),
                   [](const auto& a, const auto& b) { return a.second > b.second; });
  std::string out;
  for (size_t i = 0; i < std::min(types.size(), kTypesNamed); ++i) {
    const auto& [type, count] = types[i];
    out += (i == 0 ? " (" : ", ") + kube::CountOf(count, type.first, type.second);
  }
  return out.empty() ? out : out + (types.size() > kTypesNamed ? ", ...)" : ")");
}

// What the plain keys of a burst begin with.
std::string_view PrefixOf(const Entry& burst) {
  const std::string_view key = burst.members.front().key;
  return key.substr(0, key.find('/', 1));
}

kube::Release ReleaseOfEntry(const Entry& entry) {
  const kube::ObjectKey key = kube::ParseKey(entry.key).value_or(kube::ObjectKey());
  return kube::ParseReleaseRecord(key).value_or(kube::ReleaseRecord()).release;
}

}  // namespace

std::string CommandLine(const CommandTarget& target, std::string_view verb,
                        std::string_view arguments) {
  std::string command =
      fmt::format("engram-keeper {} {}{}{}", verb, text::ShellQuote(target.cluster),
                  arguments.empty() ? "" : " ", arguments);
  if (verb == "undelete" && !target.kubeconfig.empty()) {
    command += " --kubeconfig " + text::ShellQuote(target.kubeconfig);
  }
  for (const std::string& word : target.flags) command += " " + text::ShellQuote(word);
  return command;
}

std::string NameOf(std::string_view key) {
  const std::optional<kube::ObjectKey> object = kube::ParseKey(key);
  return object.has_value() ? kube::DisplayName(*object) : std::string(key);
}

std::string WhatOf(const Entry& entry) {
  const std::string count = text::CountText(entry.member_count);
  if (entry.IsBurst()) {
    const std::optional<kube::ObjectKey> first = kube::ParseKey(entry.members.front().key);
    if (!first.has_value()) return fmt::format("{} keys under {}", count, PrefixOf(entry));
    if (first->ns.empty()) return fmt::format("{} cluster-wide objects{}", count, TypesText(entry));
    return fmt::format("{} objects in namespace {}{}", count, first->ns, TypesText(entry));
  }

  if (entry.of_release) {
    const kube::Release release = ReleaseOfEntry(entry);
    return fmt::format("Helm release {} -n {}", release.name, release.ns);
  }
  std::string what = NameOf(entry.key);
  if (entry.member_count > 0) {
    const std::optional<kube::ObjectKey> head = kube::ParseKey(entry.key);
    what += fmt::format(" and {} object{} {} it{}", count, entry.member_count == 1 ? "" : "s",
                        head.has_value() && head->IsCrd() ? "of" : "in", TypesText(entry));
  }
  if (entry.updates > 1) what += fmt::format(", {} times", text::CountText(entry.updates));
  if (entry.terminating) what += ", still terminating";
  return what;
}

std::string UndeleteCommand(const CommandTarget& target, std::string_view key, int64_t revision) {
  const std::optional<kube::ObjectKey> object = kube::ParseKey(key);
  if (!object.has_value()) return ExportCommand(target, revision, key);
  return CommandLine(
      target, "undelete",
      kube::ShellName(*object) + (revision > 0 ? fmt::format(" --at {}", revision) : ""));
}

std::string UndeleteRangeCommand(const CommandTarget& target, const catalog::Range& revisions,
                                 const std::string& ns) {
  return CommandLine(target, "undelete",
                     fmt::format("--since {} --until {}{}", revisions.first, revisions.last,
                                 ns.empty() ? "" : " -n " + text::ShellQuote(ns)));
}

std::string UndeleteHeadRangeCommand(const CommandTarget& target, const catalog::Range& revisions,
                                     const kube::ObjectKey& head) {
  if (head.IsNamespace()) return UndeleteRangeCommand(target, revisions, head.name);
  return CommandLine(target, "undelete",
                     fmt::format("{} --since {} --until {}", text::ShellQuote(head.name),
                                 revisions.first, revisions.last));
}

std::string ExportCommand(const CommandTarget& target, int64_t revision, std::string_view prefix) {
  return CommandLine(target, "export",
                     fmt::format("--at {}{}", revision,
                                 prefix.empty() ? "" : " --prefix " + text::ShellQuote(prefix)));
}

std::string UndoCommand(const CommandTarget& target, const Entry& entry) {
  if (entry.action == Action::kCreated) return "";
  const int64_t before = entry.first_revision - 1;
  if (entry.IsBurst()) {
    const std::optional<kube::ObjectKey> first = kube::ParseKey(entry.members.front().key);
    if (!first.has_value()) return ExportCommand(target, before, PrefixOf(entry));
    return UndeleteRangeCommand(target, {entry.first_revision, entry.last_revision}, first->ns);
  }
  if (entry.of_release) {
    const kube::Release release = ReleaseOfEntry(entry);
    return CommandLine(target, "undelete",
                       fmt::format("--release {} -n {} --revert --at {}{}",
                                   text::ShellQuote(release.name), text::ShellQuote(release.ns),
                                   before, entry.action == Action::kChanged ? " --prune" : ""));
  }
  if (entry.action == Action::kDeleted) {
    return UndeleteCommand(target, entry.key, entry.began_earlier ? 0 : before);
  }
  const std::optional<kube::ObjectKey> object = kube::ParseKey(entry.key);
  if (!object.has_value()) return ExportCommand(target, before, entry.key);
  // Its controller never replaces a pod that the change has kept from getting ready.
  const bool leaves_pods = object->Is("apps", "statefulsets");
  return CommandLine(target, "undelete",
                     fmt::format("{} --revert --at {}{}", kube::ShellName(*object), before,
                                 leaves_pods ? " --prune" : ""));
}

}  // namespace changes
