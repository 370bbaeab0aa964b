#include "dashboard/search.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <sstream>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "changes/archive.h"
#include "changes/describe.h"
#include "config/units.h"
#include "history/objects.h"
#include "history/records.h"
#include "kube/names.h"
#include "ops/point.h"
#include "restore/past.h"

namespace dashboard {
namespace {

// Whether kubectl takes `word` for the type of the key's object, as "ns" or "svc".
bool IsShortName(const std::string& word, std::string_view key) {
  const std::optional<kube::ObjectKey> object = kube::ParseKey(key);
  const kube::Resource* type =
      object.has_value() ? kube::BuiltinResource(object->group, object->resource) : nullptr;
  return type != nullptr && std::ranges::count(type->short_names, word) > 0;
}

// The keys that match, as of the records that were added so far.
class Matches {
 public:
  explicit Matches(std::vector<std::string> words) : words_(std::move(words)) {}

  // What the timelines before it have stays, marked as theirs.
  void BeginTimeline(const catalog::Timeline& timeline) { timeline_ = timeline; }

  // Until a snapshot's records say otherwise, no key exists.
  void BeginSnapshot() {
    for (auto& [key, match] : matches_) {
      if (match.exists && match.timeline == timeline_) match = {.timeline = timeline_};
    }
  }

  void Add(const changes::Event& event) {
    const std::string key(event.kv.key);
    if (!matches_.contains(key)) {
      const std::string text = config::LowerCase(key + " " + changes::NameOf(key));
      if (!std::ranges::all_of(words_, [&](const std::string& word) {
            return text.find(word) != std::string::npos || IsShortName(word, key);
          })) {
        return;
      }
    }
    matches_[key] = {.exists = !event.deleted, .time = event.time, .timeline = timeline_};
    if (matches_.size() > kKeptMax) DropTheWorseHalf();
  }

  nlohmann::json Json() const {
    nlohmann::json listed = nlohmann::json::array();
    for (const std::string& key : BestKeys(kSearchMatchesMax)) {
      const Match& match = matches_.at(key);
      nlohmann::json one = {{"name", changes::NameOf(key)},
                            {"exists", match.exists && match.timeline == timeline_}};
      if (match.timeline != timeline_) one["earlier_timeline"] = match.timeline.Name();
      restore::PutBytes(one, "key", key);
      if (match.time != catalog::Time(0)) one["time"] = base::Rfc3339(match.time);
      listed.push_back(std::move(one));
    }
    return {{"matches", std::move(listed)}, {"more", matches_.size() > kSearchMatchesMax}};
  }

 private:
  struct Match {
    bool exists = false;
    catalog::Time time{0};       // of its last change; 0: unknown
    catalog::Timeline timeline;  // the newest one that has it
  };
  static constexpr size_t kKeptMax = 4 * kSearchMatchesMax;

  // Keys that end in a word come first, then shorter ones: a Deployment before its pods. The order
  // depends on the key alone, so a key that was dropped once is never among the best.
  std::vector<std::string> BestKeys(size_t count) const {
    std::vector<std::tuple<bool, size_t, std::string>> ranked;
    for (const auto& [key, match] : matches_) {
      const std::string last = config::LowerCase(key.substr(key.rfind('/') + 1));
      ranked.emplace_back(std::ranges::count(words_, last) == 0, last.size(), key);
    }
    std::ranges::sort(ranked);
    std::vector<std::string> keys;
    for (size_t i = 0; i < std::min(count, ranked.size()); ++i) {
      keys.push_back(std::get<2>(ranked[i]));
    }
    return keys;
  }

  void DropTheWorseHalf() {
    decltype(matches_) kept;
    for (const std::string& key : BestKeys(kKeptMax / 2)) kept.insert(matches_.extract(key));
    matches_ = std::move(kept);
  }

  const std::vector<std::string> words_;
  std::map<std::string, Match> matches_;
  catalog::Timeline timeline_;  // that is being read
};

absl::StatusOr<std::vector<std::string>> SearchWords(const std::string& text) {
  if (text.size() > kSearchTextBytesMax) {
    return ops::Failure(ops::kUsage,
                        fmt::format("text: use at most {} bytes", kSearchTextBytesMax));
  }
  std::vector<std::string> words;
  std::istringstream stream(config::LowerCase(text));
  for (std::string word; stream >> word;) words.push_back(word);
  if (words.empty()) return ops::Failure(ops::kUsage, "text is missing: give a part of a name");
  return words;
}

// The last snapshot that is not after `since`, or else the first.
const catalog::Object& FirstSnapshot(const catalog::Parts& parts, const catalog::Target& since) {
  const auto* revision = std::get_if<int64_t>(&since);
  const auto* time = std::get_if<catalog::Time>(&since);
  const catalog::Object* first = parts.fulls.front();
  for (const catalog::Object* snapshot : parts.fulls) {
    if (revision != nullptr && snapshot->last_revision > *revision) break;
    if (time != nullptr && snapshot->last_seen.to > *time) break;
    first = snapshot;
  }
  return *first;
}

absl::Status SearchTimeline(const ops::Context& context, const ops::Backups& backups,
                            const catalog::Parts& parts, const catalog::Target& since,
                            Matches& matches) {
  const catalog::Object& first = FirstSnapshot(parts, since);
  ops::RecordingFetcher fetcher(context, backups);
  const changes::FetchSegment fetch = history::SegmentFetcher(context, fetcher);
  const auto add = [&](const changes::Event& event) { matches.Add(event); };
  const auto read_archive = [&](const catalog::Range& range) -> absl::Status {
    const std::vector<catalog::Piece> pieces = catalog::Cover(parts.segments, range);
    fetcher.Expect(pieces);
    for (const catalog::Piece& piece : pieces) {
      RETURN_IF_ERROR(changes::ForEachEvent(fetch, piece, add));
    }
    return absl::OkStatus();
  };

  RETURN_IF_ERROR(history::ForEachSnapshotRecord(context, fetcher, first, add));
  int64_t reached = first.last_revision;
  const std::vector<catalog::Range> archived = catalog::Archived(parts.segments);
  bool complete = true;
  for (const catalog::Object* snapshot : parts.fulls) {
    if (snapshot->last_revision <= reached) continue;
    if (context.cancelled != nullptr && *context.cancelled) {
      return absl::CancelledError("cancelled");
    }
    const catalog::Range range{reached + 1, snapshot->last_revision};
    RETURN_IF_ERROR(read_archive(range));
    reached = range.last;
    if (catalog::Covers(archived, range)) continue;
    complete = false;
    matches.BeginSnapshot();
    RETURN_IF_ERROR(history::ForEachSnapshotRecord(context, fetcher, *snapshot, add));
  }
  if (!archived.empty() && archived.back().last > reached) {
    const catalog::Range rest{reached + 1, archived.back().last};
    RETURN_IF_ERROR(read_archive(rest));
    complete = complete && catalog::Covers(archived, rest);
  }
  if (!complete) {
    context.messages.Note(
        "the archive lacks some of this range, so what existed only between two snapshots may be "
        "missing");
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<nlohmann::json> Search(const ops::Context& context, const ops::Backups& backups,
                                      const SearchRequest& request) {
  ASSIGN_OR_RETURN(std::vector<std::string> words, SearchWords(request.text));
  ASSIGN_OR_RETURN(const catalog::Target since,
                   ops::ParseRangeEnd(context, request.since, "since"));
  ASSIGN_OR_RETURN(const catalog::Timeline last, history::FindTimeline(backups, request.timeline));
  std::vector<catalog::Timeline> timelines = {last};
  if (request.timeline.empty()) timelines = backups.inventory().timelines;
  const auto parts_of = [&](const catalog::Timeline& timeline) {
    return catalog::PartsOf(backups.inventory(), timeline);
  };
  std::erase_if(timelines, [&](const auto& timeline) { return parts_of(timeline).fulls.empty(); });
  if (timelines.empty()) return ops::Failure(ops::kGap, "there is no snapshot to search");
  if (std::ssize(timelines) > kSearchTimelinesMax) {
    timelines.erase(timelines.begin(), timelines.end() - kSearchTimelinesMax);
    context.messages.Warn(fmt::format(
        "only the newest {} timelines were searched; choose an earlier one to search it",
        kSearchTimelinesMax));
  }

  Matches matches(std::move(words));
  for (const catalog::Timeline& timeline : timelines) {
    matches.BeginTimeline(timeline);
    const absl::Status searched =
        SearchTimeline(context, backups, parts_of(timeline), since, matches);
    if (searched.ok()) continue;
    if (timeline == last || absl::IsCancelled(searched)) return searched;
    context.messages.Warn(fmt::format("the earlier timeline {} was not searched in full: {}",
                                      timeline.Name(), base::Message(searched)));
  }
  matches.BeginTimeline(last);
  return matches.Json();
}

}  // namespace dashboard
