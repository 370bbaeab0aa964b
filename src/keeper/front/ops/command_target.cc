#include "ops/command_target.h"

#include <algorithm>
#include <string>
#include <vector>

#include "ops/host.h"
#include "stores/s3_credentials.h"

namespace ops {
namespace {

std::string LikelyKubeconfig(const Context& context) {
  std::vector<std::string> candidates;
  for (const std::string& path : context.cluster.bundle.paths) {
    candidates.push_back(path.ends_with("/admin.conf") ? path : base::JoinPath(path, "admin.conf"));
  }
  if (context.config.clusters.size() == 1) {
    const std::string named = stores::EnvironmentVariable("KUBECONFIG");
    candidates.push_back(named.empty() ? stores::EnvironmentVariable("HOME") + "/.kube/config"
                                       : AbsolutePath(named.substr(0, named.find(':'))));
  }
  for (const std::string& path : candidates) {
    const auto info = context.env.files.Stat(path);
    if (info.ok() && !info->is_directory && info->size_bytes > 0) return path;
  }
  return "";
}

}  // namespace

changes::CommandTarget TargetOf(const Context& context) {
  return {.cluster = context.cluster.name,
          .flags = context.source_flags,
          .kubeconfig = LikelyKubeconfig(context)};
}

std::string ReadingCommand(const Context& context, std::string_view verb) {
  return changes::CommandLine({.cluster = context.cluster.name, .flags = context.source_flags},
                              verb, "");
}

changes::CommandTarget ConfiguredTargetOf(const Context& context) {
  const std::vector<std::string>& flags = context.source_flags;
  changes::CommandTarget target{.cluster = context.cluster.name};
  if (flags.size() >= 2 && flags[0] == "--config") target.flags = {flags[0], flags[1]};
  return target;
}

std::string WhereToRun(const Context& context) {
  const bool is_configured =
      context.kit.empty() && std::ranges::count(context.source_flags, "--store") == 0;
  return is_configured ? "" : "  # on a keeper host";
}

std::string ConfiguredCommand(const Context& context, std::string_view verb) {
  return changes::CommandLine(ConfiguredTargetOf(context), verb, "") + WhereToRun(context);
}

}  // namespace ops
