#include "mirror_position.h"

#include <fmt/format.h>

#include "text.h"

namespace engramctl {

std::string FormatPosition(const MirrorPosition& position) {
  std::string text =
      fmt::format("{:x} {} {}", position.cluster_id, position.revision, Quote(position.prefix));
  if (position.digest.has_value()) text += fmt::format("\n{:x}", *position.digest);
  return text;
}

bool ParsePosition(std::string_view text, MirrorPosition* position) {
  if (const size_t end = text.find('\n'); end != std::string_view::npos) {
    const absl::StatusOr<uint64_t> digest = ParseUint(text.substr(end + 1), 16);
    if (!digest.ok()) return false;
    position->digest = *digest;
    text = text.substr(0, end);
  }
  const size_t first = text.find(' ');
  const size_t second = first == std::string_view::npos ? first : text.find(' ', first + 1);
  if (second == std::string_view::npos) return false;
  const absl::StatusOr<uint64_t> cluster = ParseUint(text.substr(0, first), 16);
  const absl::StatusOr<int64_t> revision = ParseInt(text.substr(first + 1, second - first - 1), 10);
  if (!cluster.ok() || !revision.ok() || *revision <= 0) return false;
  position->cluster_id = *cluster;
  position->revision = *revision;
  return Unquote(text.substr(second + 1), &position->prefix);
}

}  // namespace engramctl
