#include "kube/selector.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/status.h"
#include "kube/object.h"
#include "text/escape.h"

namespace kube {
namespace {

void SkipBlanks(std::string_view* text) {
  text->remove_prefix(std::min(text->find_first_not_of(" \t"), text->size()));
}

bool TakeToken(std::string_view* text, std::string_view token) {
  if (!text->starts_with(token)) return false;
  text->remove_prefix(token.size());
  SkipBlanks(text);
  return true;
}

// A label or a value, which may be empty.
std::string TakeLabelWord(std::string_view* text) {
  const auto end = std::find_if_not(text->begin(), text->end(), [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_' || c == '.' ||
           c == '/';
  });
  std::string word(text->begin(), end);
  TakeToken(text, word);
  return word;
}

}  // namespace

bool Selector::ParseTerm(std::string_view text, Term* term) {
  SkipBlanks(&text);
  const bool absent = TakeToken(&text, "!");
  term->label = TakeLabelWord(&text);
  term->negated = absent;
  if (term->label.empty() || absent || text.empty()) return !term->label.empty() && text.empty();

  term->negated = TakeToken(&text, "!=");
  if (term->negated || TakeToken(&text, "==") || TakeToken(&text, "=")) {
    term->values.push_back(TakeLabelWord(&text));
    return text.empty();
  }
  term->negated = TakeToken(&text, "notin");
  if (!(term->negated || TakeToken(&text, "in")) || !TakeToken(&text, "(")) return false;
  do {
    term->values.push_back(TakeLabelWord(&text));
  } while (TakeToken(&text, ","));
  return text == ")" || (TakeToken(&text, ")") && text.empty());
}

absl::StatusOr<Selector> Selector::Parse(std::string_view typed) {
  constexpr size_t kSelectorBytesMax = 4096;
  if (typed.size() > kSelectorBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "the label selector is longer than {} bytes", kSelectorBytesMax);
  }
  Selector selector;
  for (size_t begin = 0; !typed.empty() && begin <= typed.size();) {
    size_t end = std::min(typed.find(',', begin), typed.size());
    if (typed.find('(', begin) < end) {
      end = std::min(typed.find(',', typed.find(')', begin)), typed.size());
    }
    const std::string_view text = typed.substr(begin, end - begin);
    Term term;
    if (!ParseTerm(text, &term)) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "invalid label selector \"{}\": use a=b, a!=b, a in (b,c), "
                              "a notin (b,c), a or !a",
                              text::Escape(text));
    }
    selector.terms_.push_back(std::move(term));
    begin = end + 1;
  }
  return selector;
}

bool Selector::Matches(const nlohmann::json& object) const {
  const nlohmann::json& labels = At(object, "metadata.labels");
  return std::all_of(terms_.begin(), terms_.end(), [&](const Term& term) {
    const auto value = labels.find(term.label);
    const bool holds = value != labels.end() && value->is_string() &&
                       (term.values.empty() || std::count(term.values.begin(), term.values.end(),
                                                          value->get<std::string>()) > 0);
    return holds != term.negated;
  });
}

}  // namespace kube
