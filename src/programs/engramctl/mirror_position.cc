#include "mirror_position.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "text.h"

namespace engramctl {
namespace {

// The position is part of every transaction, so it must stay small.
constexpr size_t kOwnRunsMax = 32;

bool ParseOwnRevisions(std::string_view text, OwnRevisions* own) {
  const std::vector<std::string> words = Split(text, ' ');
  if (words.empty() || words.size() > 1 + kOwnRunsMax) return false;
  const absl::StatusOr<uint64_t> cluster = ParseUint(words[0], 16);
  if (!cluster.ok()) return false;
  own->cluster_id = *cluster;
  for (size_t i = 1; i < words.size(); ++i) {
    const std::vector<std::string> ends = Split(words[i], '-');
    if (ends.size() != 2) return false;
    const OwnRevisions::Run run{.first = ParseInt(ends[0], 10).value_or(0),
                                .last = ParseInt(ends[1], 10).value_or(0)};
    if (run.first <= 0 || run.last < run.first) return false;
    own->runs.push_back(run);
  }
  return true;
}

}  // namespace

void OwnRevisions::Add(uint64_t of_cluster, int64_t revision) {
  // The destination is another one, or was restored.
  if (std::exchange(cluster_id, of_cluster) != of_cluster ||
      (!runs.empty() && revision <= runs.back().last)) {
    runs.clear();
  }
  if (!runs.empty() && runs.back().last == revision - 1) {
    runs.back().last = revision;
    return;
  }
  if (runs.size() == kOwnRunsMax)
    runs.erase(std::ranges::min_element(runs, {}, [](Run run) { return run.last - run.first; }));
  runs.push_back({.first = revision, .last = revision});
}

bool OwnRevisions::Has(int64_t revision) const {
  return std::ranges::any_of(
      runs, [revision](Run run) { return run.first <= revision && revision <= run.last; });
}

std::string FormatPosition(const MirrorPosition& position) {
  std::string text = fmt::format("{:x} {} {}\n{:x}", position.cluster_id, position.revision,
                                 Quote(position.prefix), position.written.cluster_id);
  for (const OwnRevisions::Run& run : position.written.runs)
    text += fmt::format(" {}-{}", run.first, run.last);
  return text;
}

bool ParsePosition(std::string_view text, MirrorPosition* position) {
  if (const size_t end = text.find('\n'); end != std::string_view::npos) {
    if (!ParseOwnRevisions(text.substr(end + 1), &position->written)) return false;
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
