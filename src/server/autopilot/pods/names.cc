#include "pods/names.h"

#include <algorithm>

#include "base/go_text.h"
#include "base/status.h"

namespace pods {

std::string Names::Pod(int of) const { return fmt::format("{}-{}", statefulset, of); }

std::string Names::PeerUrl(int of) const { return url_prefix + Pod(of) + url_suffix; }

std::optional<int> Names::OrdinalOf(const cluster::Member& member) const {
  for (int of = 0; of < kPodsMax; ++of) {
    if (std::ranges::count(member.peer_urls, PeerUrl(of)) > 0) return of;
  }
  return std::nullopt;
}

absl::StatusOr<Names> ParseNames(std::string_view statefulset, std::string_view pod,
                                 std::string_view peer_url) {
  Names names{.statefulset = std::string(statefulset)};
  while (names.ordinal < kPodsMax && names.Pod(names.ordinal) != pod) ++names.ordinal;
  if (names.ordinal == kPodsMax) {
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument,
        "--name {} must be that of a pod of --engram-statefulset, from {} to {}",
        base::GoQuote(pod), base::GoQuote(names.Pod(0)), base::GoQuote(names.Pod(kPodsMax - 1)));
  }
  const std::string start = fmt::format("://{}.", pod);
  const size_t at = peer_url.find(start);
  if (at == std::string_view::npos || peer_url.contains(',')) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "with --engram-statefulset, --initial-advertise-peer-urls must be one "
                            "URL whose host begins with \"{}.\"",
                            pod);
  }
  names.url_prefix = fmt::format("{}://", peer_url.substr(0, at));
  names.url_suffix = peer_url.substr(at + start.size() - 1);
  return names;
}

}  // namespace pods
