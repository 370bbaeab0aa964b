#include "bundle/unit.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "bundle/variables.h"

namespace bundle {
namespace {

constexpr std::string_view kBlanks = " \t";
constexpr std::string_view kLineEnds = "\r\n";

bool IsOneOf(char c, std::string_view some) { return some.find(c) != std::string_view::npos; }

char TakeChar(std::string_view* rest) {
  const char c = rest->front();
  rest->remove_prefix(1);
  return c;
}

void SkipTo(size_t position, std::string_view* rest) {
  rest->remove_prefix(std::min(position, rest->size()));
}

void TakeQuoted(std::string_view* rest, std::string* value) {
  const char quote = TakeChar(rest);
  while (!rest->empty()) {
    char c = TakeChar(rest);
    if (c == quote) return;
    if (c == '\\' && quote == '"' && !rest->empty() && IsOneOf(rest->front(), "\"\\`$\n")) {
      c = TakeChar(rest);
      if (c == '\n') continue;
    }
    *value += c;
  }
}

// Quotes count only before the first other character. Outer blanks are dropped.
std::string TakeValue(std::string_view* rest) {
  std::string value;
  while (true) {
    SkipTo(rest->find_first_not_of(kBlanks), rest);
    if (rest->empty() || !IsOneOf(rest->front(), "'\"")) break;
    TakeQuoted(rest, &value);
  }
  size_t kept = value.size();
  while (!rest->empty()) {
    char c = TakeChar(rest);
    if (IsOneOf(c, kLineEnds)) break;
    const bool escaped = c == '\\';
    if (escaped) c = rest->empty() ? '\n' : TakeChar(rest);
    if (!IsOneOf(c, kLineEnds)) value += c;
    if (escaped || !IsOneOf(c, kBlanks)) kept = value.size();
  }
  return value.substr(0, kept);
}

}  // namespace

std::vector<Assignment> ParseEnvironmentFile(std::string_view text) {
  std::vector<Assignment> all;
  for (std::string_view rest = text; !rest.empty();) {
    const size_t begin = text.size() - rest.size();
    SkipTo(rest.find_first_not_of(kBlanks), &rest);
    const std::string_view line = rest.substr(0, rest.find_first_of(kLineEnds));
    const size_t equals = line.find('=');
    if (equals == std::string_view::npos || IsOneOf(line.front(), "#;=")) {
      SkipTo(line.size() + 1, &rest);
      continue;
    }
    SkipTo(equals + 1, &rest);
    std::string value = TakeValue(&rest);
    all.push_back(
        {.name = std::string(line.substr(0, line.find_last_not_of(kBlanks, equals - 1) + 1)),
         .value = std::move(value),
         .begin = begin,
         .end = text.size() - rest.size()});
  }
  return all;
}

StaticPod PodOfUnit(std::string_view settings) {
  StaticPod pod{
      .path = kUnitSettings, .program = "engram", .run_as = fmt::format("{0}:{0}", kUnitUser)};
  for (const Assignment& one : ParseEnvironmentFile(settings)) {
    if (const std::string flag = FlagOfVariable(one.name); !flag.empty())
      pod.flags.emplace_back(flag, one.value);
  }
  return pod;
}

}  // namespace bundle
