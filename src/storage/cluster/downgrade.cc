#include "cluster/downgrade.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/go_text.h"
#include "base/status.h"

namespace cluster {
namespace {

bool IsOneMinorBelow(const Version& lower, const Version& higher) {
  return lower.major == higher.major && higher.minor > 0 && lower.minor == higher.minor - 1;
}

}  // namespace

Version MinorOf(const Version& version) { return {.major = version.major, .minor = version.minor}; }

std::string VersionText(const Version& version) {
  return fmt::format("{}.{}.{}", version.major, version.minor, version.patch);
}

absl::StatusOr<DowngradeTarget> DecodeDowngradeTarget(std::string_view json_text) {
  const auto info = nlohmann::json::parse(json_text, nullptr, /*allow_exceptions=*/false);
  const auto enabled = info.find("enabled");
  const auto target = info.find("target-version");
  if (enabled != info.end() && enabled->is_boolean()) {
    if (!enabled->get<bool>()) return DowngradeTarget();
    if (target != info.end() && target->is_string()) {
      const auto version = ParseVersion(target->get<std::string>());
      if (version.ok()) return DowngradeTarget(*version);
    }
  }
  return absl::DataLossError("malformed downgrade record in the db file: " +
                             base::GoQuote(json_text.substr(0, 200)));
}

absl::StatusOr<Version> ParseDowngradeTarget(std::string_view text) {
  auto version = ParseVersion(text);
  if (!version.ok()) version = ParseVersion(std::string(text) + ".0");
  if (!version.ok())
    return absl::InvalidArgumentError("etcdserver: wrong downgrade target version format");
  return MinorOf(*version);
}

absl::Status CheckDowngrade(const Version& cluster_version, const DowngradeTarget& in_progress,
                            const Version& wanted) {
  if (!IsOneMinorBelow(wanted, cluster_version))
    return absl::InvalidArgumentError("etcdserver: invalid downgrade target version");
  if (in_progress)
    return absl::FailedPreconditionError("etcdserver: cluster has a downgrade job in progress");
  return absl::OkStatus();
}

std::optional<Version> NextClusterVersion(const std::optional<Version>& current,
                                          const DowngradeTarget& target,
                                          const ServerVersions& servers) {
  // nullopt sorts first: one member that cannot be reached leaves the lowest version unknown.
  const std::optional<Version> lowest =
      servers.empty() ? std::nullopt : *std::min_element(servers.begin(), servers.end());
  if (!current) return lowest ? MinorOf(*lowest) : *ParseVersion(kUndecidedClusterVersion);
  if (!lowest) return std::nullopt;
  if (target) {
    const bool due = IsOneMinorBelow(*target, *current) && IsOneMinorBelow(*target, *lowest);
    return due ? target : std::nullopt;
  }
  if (lowest->major == current->major && lowest->minor > current->minor) return MinorOf(*lowest);
  return std::nullopt;
}

}  // namespace cluster
