// The JSON that log records, manifests, indexes and checkpoints share. For this layer's own use.
#pragma once

#include <fmt/format.h>
#include <simdjson.h>

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/bytes.h"
#include "base/sha256.h"
#include "base/time_text.h"
#include "ledger/record.h"

namespace ledger {

// Reads members of an object that comes from a store: each has its type or the line is refused. The
// first fault is kept, so that a whole fact is read without a check for each field.
class Fields {
 public:
  explicit Fields(simdjson::dom::element object) {
    object_ = As<simdjson::dom::object>(object);
    if (!object_.has_value()) Fault("it is no object");
  }

  std::string Text(std::string_view name, bool required = true) {
    return std::string(View(name, required));
  }
  uint64_t Count(std::string_view name, bool required = true) {
    return Get<uint64_t>(name, required, "no count").value_or(0);
  }
  int64_t Revision(std::string_view name, bool required = true) {
    const uint64_t value = Count(name, required);
    if (value > uint64_t{INT64_MAX}) return Fault(fmt::format("`{}` is no revision", name)), 0;
    return static_cast<int64_t>(value);
  }
  uint64_t Id(std::string_view name, bool required = true) {
    const std::string_view text = View(name, required);
    if (text.empty() && !required) return 0;
    uint64_t id = 0;
    if (!base::ParseHex16(text, &id)) Fault(fmt::format("`{}` is no id", name));
    return id;
  }
  bool Has(std::string_view name) { return Find(name, false).has_value(); }
  bool Flag(std::string_view name, bool required = true) {
    return Get<bool>(name, required, "neither true nor false").value_or(false);
  }
  Time Moment(std::string_view name) {
    const auto moment = base::ParseRfc3339(View(name));
    if (!moment.has_value()) Fault(fmt::format("`{}` is no time", name));
    return moment.value_or(Time(0));
  }
  // 64 hex digits.
  std::string Sha256(std::string_view name, bool required = true) {
    const std::string_view text = View(name, required);
    if (text.empty() && !required) return {};
    base::Digest digest;
    if (!base::ParseDigest(text, &digest)) Fault(fmt::format("`{}` is no SHA-256", name));
    return std::string(text);
  }
  std::vector<std::string> Texts(std::string_view name, bool required = true) {
    std::vector<std::string> out;
    const auto list = Get<simdjson::dom::array>(name, required, "no list");
    if (!list.has_value()) return out;
    for (const simdjson::dom::element one : *list) {
      const auto text = As<std::string_view>(one);
      if (!text.has_value()) return Fault(fmt::format("`{}` holds what is no text", name)), out;
      out.emplace_back(*text);
    }
    return out;
  }
  std::set<std::string> SetOfTexts(std::string_view name, bool required = true) {
    const std::vector<std::string> texts = Texts(name, required);
    return {texts.begin(), texts.end()};
  }
  std::map<std::string, uint64_t> Counts(std::string_view name) {
    std::map<std::string, uint64_t> out;
    const auto object = Get<simdjson::dom::object>(name, false, "no object");
    if (!object.has_value()) return out;
    for (const simdjson::dom::key_value_pair one : *object) {
      const auto count = As<uint64_t>(one.value);
      if (!count.has_value()) return Fault(fmt::format("`{}` holds no count", name)), out;
      out[std::string(one.key)] = *count;
    }
    return out;
  }
  std::vector<std::pair<uint64_t, uint64_t>> PairsOfCounts(std::string_view name) {
    std::vector<std::pair<uint64_t, uint64_t>> out;
    const auto list = Get<simdjson::dom::array>(name, false, "no list");
    if (!list.has_value()) return out;
    for (const simdjson::dom::element one : *list) {
      const auto pair = As<simdjson::dom::array>(one);
      auto& [first, second] = out.emplace_back();
      if (!pair.has_value() || pair->size() != 2 || pair->at(0).get(first) != simdjson::SUCCESS ||
          pair->at(1).get(second) != simdjson::SUCCESS) {
        return Fault(fmt::format("`{}` holds what is no pair of counts", name)), out;
      }
    }
    return out;
  }
  std::map<std::string, std::string> TextsByName(std::string_view name) {
    std::map<std::string, std::string> out;
    const auto object = Get<simdjson::dom::object>(name, false, "no object");
    if (!object.has_value()) return out;
    for (const simdjson::dom::key_value_pair one : *object) {
      const auto text = As<std::string_view>(one.value);
      if (!text.has_value()) return Fault(fmt::format("`{}` holds what is no text", name)), out;
      out[std::string(one.key)] = *text;
    }
    return out;
  }
  // Reads a nested object by `read(Fields&)`.
  template <typename F>
  void Object(std::string_view name, F read) {
    const auto value = Find(name, true);
    if (value.has_value()) Nested(name, *value, read);
  }
  template <typename F>
  void Objects(std::string_view name, F read) {
    const auto list = Get<simdjson::dom::array>(name, false, "no list");
    if (!list.has_value()) return;
    for (const simdjson::dom::element one : *list) Nested(name, one, read);
  }
  std::string_view View(std::string_view name, bool required = true) {
    return Get<std::string_view>(name, required, "no text").value_or(std::string_view());
  }

  void Fault(std::string what) {
    if (fault_.empty()) fault_ = std::move(what);
  }
  const std::string& fault() const { return fault_; }

 private:
  template <typename T>
  static std::optional<T> As(simdjson::dom::element value) {
    T out;
    return value.get(out) == simdjson::SUCCESS ? std::optional(out) : std::nullopt;
  }
  std::optional<simdjson::dom::element> Find(std::string_view name, bool required) {
    if (!object_.has_value()) return std::nullopt;
    simdjson::dom::element value;
    if (object_->at_key(name).get(value) == simdjson::SUCCESS) return value;
    if (required) Fault(fmt::format("`{}` is missing", name));
    return std::nullopt;
  }
  template <typename T>
  std::optional<T> Get(std::string_view name, bool required, std::string_view fault) {
    const auto value = Find(name, required);
    if (!value.has_value()) return std::nullopt;
    const std::optional<T> out = As<T>(*value);
    if (!out.has_value()) Fault(fmt::format("`{}` is {}", name, fault));
    return out;
  }
  template <typename F>
  void Nested(std::string_view name, simdjson::dom::element value, F read) {
    Fields fields(value);
    read(fields);
    if (!fields.fault().empty()) Fault(fmt::format("in `{}`: {}", name, fields.fault()));
  }

  std::optional<simdjson::dom::object> object_;
  std::string fault_;
};

// Parses one line and hands it to `read`. DataLoss with the first fault.
absl::Status ReadJsonLine(simdjson::dom::parser& parser, std::string_view line,
                          absl::FunctionRef<void(Fields&)> read);
// The same with a parser that the thread keeps, so `read` must not call it in turn.
absl::Status ReadJsonLine(std::string_view line, absl::FunctionRef<void(Fields&)> read);
// That parser if the line is short, else `own`. What it has parsed lasts until its next use.
simdjson::dom::parser& ParserFor(std::string_view line, simdjson::dom::parser& own);
// One line of ASCII, without a newline.
std::string JsonLine(const nlohmann::json& value);

// An object as a `stored` record has it. Without `with_parts` a roll-up need not list any.
nlohmann::json ObjectJson(const catalog::Object& object);
catalog::Object ReadObject(Fields& in, bool with_parts = true);

// An object outside a log, with what records have said of it since. Its name gives its timeline
// and writer.
nlohmann::json ObjectStateJson(const catalog::Object& object);
catalog::Object ReadObjectState(Fields& in);

// As members of the object that has it.
void PutStart(const catalog::Start& start, nlohmann::json* out);
catalog::Start ReadStart(Fields& in);

nlohmann::json BeginningJson(const Beginning& beginning);
Beginning ReadBeginning(Fields& in);

nlohmann::json HoleJson(const catalog::Hole& hole);
catalog::Hole ReadHole(Fields& in);

// Without the timeline.
nlohmann::json WitnessJson(const catalog::Witness& witness);
catalog::Witness ReadWitness(Fields& in);

}  // namespace ledger
