#include "engine/journal.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

namespace engine {
namespace {

constexpr size_t kJournalBytesMax = size_t{1} << 20;
constexpr int kJournalDepthMax = 3;
constexpr uint64_t kGenerationMax = uint64_t{1} << 62;

bool IsMapOfTexts(const nlohmann::json& value) {
  return value.is_object() &&
         std::all_of(value.begin(), value.end(),
                     [](const nlohmann::json& one) { return one.is_string(); });
}

}  // namespace

std::string JournalPath(std::string job) {
  std::ranges::replace(job, ' ', '-');
  return fmt::format("{}/{}.json", kJournalFolder, job);
}

std::string JournalText(const Journal& journal) {
  const nlohmann::json out = {{"job", journal.job},    {"generation", journal.generation},
                              {"done", journal.done},  {"token", journal.token},
                              {"by", journal.by},      {"peer_urls", journal.peer_urls},
                              {"notes", journal.notes}};
  return out.dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

absl::StatusOr<Journal> ParseJournal(std::string_view text) {
  using nlohmann::json;
  if (text.size() > kJournalBytesMax) return absl::InvalidArgumentError("it is larger than 1 MiB");
  json stored = json::parse(
      text, [](int depth, json::parse_event_t, json&) { return depth <= kJournalDepthMax; },
      /*allow_exceptions=*/false);
  const bool whole = stored.is_object() && stored["job"].is_string() &&
                     stored["generation"].is_number_unsigned() &&
                     stored["generation"].get<uint64_t>() < kGenerationMax &&
                     stored["done"].is_boolean() && stored["token"].is_string() &&
                     stored["by"].is_string() && IsMapOfTexts(stored["peer_urls"]) &&
                     IsMapOfTexts(stored["notes"]);
  if (!whole) return absl::InvalidArgumentError("it is no journal of a job");
  using Texts = std::map<std::string, std::string>;
  Journal journal{.job = stored["job"].get<std::string>(),
                  .generation = stored["generation"].get<int64_t>(),
                  .done = stored["done"].get<bool>(),
                  .token = stored["token"].get<std::string>(),
                  .by = stored["by"].get<std::string>(),
                  .peer_urls = stored["peer_urls"].get<Texts>(),
                  .notes = stored["notes"].get<Texts>()};
  if (journal.token.empty() ||
      journal.token.find_first_not_of("0123456789abcdef") != std::string::npos) {
    return absl::InvalidArgumentError("its token is invalid");
  }
  return journal;
}

}  // namespace engine
