#include "config/units.h"

#include <fmt/format.h>

#include <array>
#include <limits>
#include <utility>

#include "vault/key_text.h"

namespace config {
namespace {

struct Unit {
  std::string_view name;
  uint64_t scale;
};

constexpr uint64_t kDay = 86'400'000'000'000;

// What is written; more is read.
constexpr std::array<Unit, 7> kTimeUnits = {{{"d", kDay},
                                             {"h", 3'600'000'000'000},
                                             {"m", 60'000'000'000},
                                             {"s", 1'000'000'000},
                                             {"ms", 1'000'000},
                                             {"us", 1'000},
                                             {"ns", 1}}};
// Each may have an s at its end.
constexpr std::array<Unit, 17> kTimeWords = {{{"y", 365 * kDay},
                                              {"yr", 365 * kDay},
                                              {"year", 365 * kDay},
                                              {"mo", 30 * kDay},
                                              {"month", 30 * kDay},
                                              {"w", 7 * kDay},
                                              {"wk", 7 * kDay},
                                              {"week", 7 * kDay},
                                              {"day", kDay},
                                              {"hr", 3'600'000'000'000},
                                              {"hour", 3'600'000'000'000},
                                              {"min", 60'000'000'000},
                                              {"minute", 60'000'000'000},
                                              {"sec", 1'000'000'000},
                                              {"second", 1'000'000'000},
                                              {"msec", 1'000'000},
                                              {"millisecond", 1'000'000}}};
constexpr uint64_t kDurationMax = uint64_t{100} * 365 * 86'400 * 1'000'000'000;

constexpr std::array<Unit, 5> kBinaryUnits = {{{"TiB", uint64_t{1} << 40},
                                               {"GiB", uint64_t{1} << 30},
                                               {"MiB", uint64_t{1} << 20},
                                               {"KiB", uint64_t{1} << 10},
                                               {"B", 1}}};
// What is read, in lower case and without its b.
constexpr std::array<Unit, 9> kSizePrefixes = {{{"ti", uint64_t{1} << 40},
                                                {"gi", uint64_t{1} << 30},
                                                {"mi", uint64_t{1} << 20},
                                                {"ki", uint64_t{1} << 10},
                                                {"t", 1'000'000'000'000},
                                                {"g", 1'000'000'000},
                                                {"m", 1'000'000},
                                                {"k", 1'000},
                                                {"", 1}}};

bool IsLetter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
bool IsDigit(char c) { return c >= '0' && c <= '9'; }

std::string_view TakeWhile(std::string_view* text, bool (*fits)(char)) {
  size_t n = 0;
  while (n < text->size() && fits((*text)[n])) ++n;
  const std::string_view taken = text->substr(0, n);
  text->remove_prefix(n);
  return taken;
}

// A decimal number at the start of `text`, multiplied by the scale that `unit_of` gives for the
// unit behind it.
struct Number {
  uint64_t whole = 0;
  uint64_t fraction = 0;        // of fraction_scale
  uint64_t fraction_scale = 1;  // 10^digits
};

std::optional<Number> TakeNumber(std::string_view* text) {
  Number number;
  const std::string_view whole = TakeWhile(text, IsDigit);
  if (whole.empty() || whole.size() > 19) return std::nullopt;
  for (const char c : whole) number.whole = number.whole * 10 + static_cast<uint64_t>(c - '0');
  if (text->empty() || text->front() != '.') return number;
  text->remove_prefix(1);
  const std::string_view digits = TakeWhile(text, IsDigit);
  if (digits.empty() || digits.size() > 6) return std::nullopt;
  for (const char c : digits) {
    number.fraction = number.fraction * 10 + static_cast<uint64_t>(c - '0');
    number.fraction_scale *= 10;
  }
  return number;
}

std::optional<uint64_t> Scale(const Number& number, uint64_t scale) {
  if (number.whole > std::numeric_limits<int64_t>::max() / scale) return std::nullopt;
  // Scale times fraction may pass 2^64, hence the division first.
  const uint64_t part = scale / number.fraction_scale * number.fraction +
                        scale % number.fraction_scale * number.fraction / number.fraction_scale;
  const uint64_t total = number.whole * scale + part;
  if (total > static_cast<uint64_t>(std::numeric_limits<int64_t>::max())) return std::nullopt;
  return total;
}

template <size_t N>
const Unit* FindUnit(const std::array<Unit, N>& units, std::string_view name) {
  for (const Unit& unit : units) {
    if (unit.name == name) return &unit;
  }
  return nullptr;
}

const Unit* FindTimeUnit(std::string_view typed) {
  if (typed == "M") return nullptr;
  std::string name = LowerCase(typed);
  if (const Unit* unit = FindUnit(kTimeUnits, name)) return unit;
  if (name.ends_with('s')) name.pop_back();
  return FindUnit(kTimeWords, name);
}

}  // namespace

std::optional<base::Duration> ParseDuration(std::string_view text) {
  text = vault::Trimmed(text);
  if (text == "0") return base::Duration(0);
  uint64_t total = 0;
  uint64_t last_scale = std::numeric_limits<uint64_t>::max();
  if (text.empty()) return std::nullopt;
  while (!text.empty()) {
    const std::optional<Number> number = TakeNumber(&text);
    if (!number) return std::nullopt;
    text = vault::Trimmed(text);
    const Unit* unit = FindTimeUnit(TakeWhile(&text, IsLetter));
    text = vault::Trimmed(text);
    if (unit == nullptr || unit->scale >= last_scale) return std::nullopt;
    last_scale = unit->scale;
    const std::optional<uint64_t> part = Scale(*number, unit->scale);
    if (!part || *part > kDurationMax - total) return std::nullopt;
    total += *part;
  }
  return base::Duration(static_cast<int64_t>(total));
}

std::string DurationText(base::Duration d) {
  uint64_t left = static_cast<uint64_t>(d.count());
  std::string text;
  for (const Unit& unit : kTimeUnits) {
    if (left < unit.scale) continue;
    text += fmt::format("{}{}", left / unit.scale, unit.name);
    left %= unit.scale;
  }
  return text.empty() ? "0s" : text;
}

std::optional<uint64_t> ParseSize(std::string_view text) {
  text = vault::Trimmed(text);
  const std::optional<Number> number = TakeNumber(&text);
  if (!number) return std::nullopt;
  if (text.empty()) {
    return number->fraction_scale == 1 ? Scale(*number, 1) : std::nullopt;
  }
  std::string name = LowerCase(vault::Trimmed(text));
  if (name.ends_with('b')) name.pop_back();
  const Unit* unit = FindUnit(kSizePrefixes, name);
  return unit == nullptr ? std::nullopt : Scale(*number, unit->scale);
}

std::string SizeText(uint64_t bytes) {
  if (bytes == 0) return "0B";
  for (const Unit& unit : kBinaryUnits) {
    if (bytes % unit.scale == 0) return fmt::format("{}{}", bytes / unit.scale, unit.name);
  }
  return fmt::format("{}B", bytes);
}

std::optional<uint64_t> ParseRate(std::string_view text) {
  const size_t slash = text.find('/');
  if (slash == std::string_view::npos) return std::nullopt;
  const Unit* per = FindTimeUnit(vault::Trimmed(text.substr(slash + 1)));
  if (per == nullptr || per->scale != 1'000'000'000) return std::nullopt;
  const std::string_view size = vault::Trimmed(text.substr(0, slash));
  if (size.ends_with('b') && LowerCase(size) != size) return std::nullopt;
  return ParseSize(size);
}

std::string RateText(uint64_t bytes_per_second) { return SizeText(bytes_per_second) + "/s"; }

std::optional<bool> ParseBool(std::string_view text) {
  const std::string word = LowerCase(vault::Trimmed(text));
  if (word == "true" || word == "yes" || word == "on") return true;
  if (word == "false" || word == "no" || word == "off") return false;
  return std::nullopt;
}

std::string LowerCase(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return lower;
}

}  // namespace config
