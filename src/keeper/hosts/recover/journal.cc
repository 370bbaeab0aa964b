#include "recover/journal.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <type_traits>

#include "base/urls.h"

namespace recover {
namespace {

using nlohmann::json;

constexpr size_t kJournalBytesMax = size_t{1} << 20;
constexpr int kJournalDepthMax = 8;
// Sums and differences of such numbers fit.
constexpr uint64_t kJournalNumberMax = uint64_t{1} << 62;

// The stored form: each calls `field(name, value)` for all of its fields.
template <typename S, typename Field>
void SeatFields(S& seat, Field field) {
  field("name", seat.name);
  field("peer_urls", seat.peer_urls);
  field("former_names", seat.former_names);
  field("former_addresses", seat.former_addresses);
}

template <typename J, typename Field>
void JournalFields(J& journal, Field field) {
  field("generation", journal.generation);
  field("phase", journal.phase);
  field("action", journal.action);
  field("token", journal.token);
  field("began", journal.began);
  field("written", journal.written);
  field("closes", journal.closes);
  field("replaces", journal.replaces);
  field("cluster_id", journal.cluster_id);
  field("member_ids", journal.member_ids);
  field("seats", journal.seats);
  field("retired", journal.retired);
  field("vacant", journal.vacant);
  field("joining", journal.joining);
  field("outvoted", journal.outvoted);
  field("to", journal.to);
  field("point", journal.point);
  field("timeline", journal.timeline);
  field("revision", journal.revision);
  field("seen", journal.seen);
  field("source", journal.source);
  field("lost", journal.lost);
  field("set_aside", journal.set_aside);
  field("nodes", journal.nodes);
  field("rehearsal", journal.rehearsal);
  field("revisions_lost", journal.revisions_lost);
  field("loss_exact", journal.loss_exact);
  field("data_unused", journal.data_unused);
}

template <typename T>
json Stored(const T& value) {
  json out;
  if constexpr (std::is_same_v<T, catalog::Time>) {
    out = value.count();
  } else if constexpr (std::is_same_v<T, std::vector<Seat>>) {
    out = json::array();
    for (const Seat& seat : value) {
      json& one = out.emplace_back();
      SeatFields(seat, [&](const char* name, const auto& field) { one[name] = field; });
    }
  } else {
    out = value;
  }
  return out;
}

template <typename T>
bool Load(const json& stored, T* value) {
  if constexpr (std::is_same_v<T, std::string>) {
    if (stored.is_string()) *value = stored.get<std::string>();
    return stored.is_string();
  } else if constexpr (std::is_same_v<T, bool>) {
    if (stored.is_boolean()) *value = stored.get<bool>();
    return stored.is_boolean();
  } else if constexpr (std::is_same_v<T, Seat>) {
    bool whole = true;
    SeatFields(*value, [&](const char* name, auto& field) {
      whole = whole && stored.contains(name) && Load(stored[name], &field);
    });
    const auto is_url = [](const std::string& url) { return base::ParseUrl(url).ok(); };
    return whole && !value->peer_urls.empty() && std::ranges::all_of(value->peer_urls, is_url);
  } else if constexpr (requires { value->emplace_back(); }) {
    return stored.is_array() && std::all_of(stored.begin(), stored.end(), [&](const json& item) {
             return Load(item, &value->emplace_back());
           });
  } else {
    if (!stored.is_number_unsigned()) return false;
    const auto number = stored.get<uint64_t>();
    if (std::is_enum_v<T> ? number > 3 : !std::is_same_v<T, uint64_t> && number > kJournalNumberMax)
      return false;
    *value = static_cast<T>(number);
    return true;
  }
}

}  // namespace

const char* ActionName(Action action) {
  constexpr const char* kNames[] = {"nothing", "repair", "restore", "rollback"};
  return kNames[static_cast<size_t>(action)];
}

std::string LossText(const Journal& journal) {
  std::string text = journal.lost;
  for (const std::string& more : journal.set_aside) text += (text.empty() ? "" : "; also ") + more;
  return text;
}

std::string JournalText(const Journal& journal) {
  json out;
  JournalFields(journal, [&](const char* name, const auto& value) { out[name] = Stored(value); });
  return out.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

absl::StatusOr<Journal> ParseJournal(std::string_view text) {
  if (text.size() > kJournalBytesMax) return absl::InvalidArgumentError("it is larger than 1 MiB");
  const json stored = json::parse(
      text, [](int depth, json::parse_event_t, json&) { return depth <= kJournalDepthMax; },
      /*allow_exceptions=*/false);
  Journal journal;
  std::string fault;
  JournalFields(journal, [&](const char* name, auto& value) {
    const std::string_view key = name;
    const bool optional = key == "closes" || key == "outvoted" || key == "vacant" ||
                          key == "set_aside" || key == "nodes" || key == "rehearsal" ||
                          key == "revisions_lost" || key == "loss_exact" || key == "data_unused";
    if (optional && !stored.contains(name)) return;
    if (fault.empty() && !(stored.contains(name) && Load(stored[name], &value))) fault = name;
  });
  if (fault.empty() && journal.phase > Journal::Phase::kDone) fault = "phase";
  if (fault.empty() && journal.seats.empty()) fault = "seats";
  if (fault.empty() && (journal.token.empty() || journal.token.find('/') != std::string::npos)) {
    fault = "token";
  }
  if (fault.empty()) return journal;
  return absl::InvalidArgumentError("\"" + fault + "\" is missing or invalid");
}

}  // namespace recover
