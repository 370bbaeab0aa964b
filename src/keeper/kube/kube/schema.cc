#include "kube/schema.h"

#include <algorithm>
#include <charconv>
#include <map>
#include <string>
#include <utility>

#include "base/check.h"

namespace kube::schema {
namespace {

constexpr char kTableText[] =
#include "kube/schema_table.inc"
    ;

constexpr std::pair<std::string_view, Type> kTypeNames[] = {
    {"string", Type::kString},     {"bytes", Type::kBytes},
    {"bool", Type::kBool},         {"int32", Type::kInt32},
    {"int64", Type::kInt64},       {"double", Type::kDouble},
    {"time", Type::kTime},         {"microtime", Type::kMicroTime},
    {"quantity", Type::kQuantity}, {"intorstring", Type::kIntOrString},
    {"json", Type::kJson},         {"strings", Type::kStrings}};

std::vector<std::string_view> SplitAt(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  while (!text.empty()) {
    const size_t end = std::min(text.find(separator), text.size());
    if (end > 0) parts.push_back(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return parts;
}

struct Table {
  Table() {
    Message* current = nullptr;
    for (const std::string_view line : SplitAt({kTableText, sizeof kTableText - 1}, '\n')) {
      const std::vector<std::string_view> words = SplitAt(line, ' ');
      if (words[0] == "resource") {
        AddResource(words);
      } else if (words[0] == "message") {
        current = &AddMessage(words);
      } else {
        CHECK(current != nullptr);
        current->fields.push_back(FieldOf(words));
      }
    }
    // A type that is used but not defined needs a case of its own in Type.
    for (const auto& [name, message] : messages) CHECK(message.name == name);
  }

  void AddResource(const std::vector<std::string_view>& words) {
    resources.push_back({.group = std::string(words[1] == "-" ? "" : words[1]),
                         .plural = std::string(words[2]),
                         .singular = std::string(words[3]),
                         .kind = std::string(words[4]),
                         .short_names = std::vector<std::string>(words.begin() + 6, words.end()),
                         .namespaced = words[5] == "namespaced"});
  }

  Message& AddMessage(const std::vector<std::string_view>& words) {
    Message& message = messages[words[1]];
    message.name = words[1];
    const std::string_view type = words[1].substr(words[1].rfind('.') + 1);
    if (type.starts_with("JSONSchemaPropsOr")) {
      message.one_of =
          type.ends_with("Bool") ? Message::Union::kSchemaOrBool : Message::Union::kSchemaOrList;
    }
    if (words.size() > 2) kinds[{words[2], type}] = &message;
    return message;
  }

  Field FieldOf(const std::vector<std::string_view>& words) {
    Field field{.name = words[1],
                .shape = static_cast<Shape>(words[2][0]),
                .omit = static_cast<Omit>(words[2][1])};
    std::from_chars(words[0].data(), words[0].data() + words[0].size(), field.number);
    for (const auto& [name, type] : kTypeNames) {
      if (name == words[3]) field.type = type;
    }
    if (field.type == Type::kMessage) field.message = &messages[words[3]];
    return field;
  }

  std::vector<Resource> resources;
  std::map<std::string_view, Message> messages;
  std::map<std::pair<std::string_view, std::string_view>, const Message*> kinds;
};

const Table& TheTable() {
  static const Table table;
  return table;
}

}  // namespace

const Message* FindKind(std::string_view api_version, std::string_view kind) {
  const auto found = TheTable().kinds.find({api_version, kind});
  return found == TheTable().kinds.end() ? nullptr : found->second;
}

const Message& AnyKind() { return TheTable().messages.at("meta.v1.PartialObjectMetadata"); }

const std::vector<Resource>& BuiltinResources() { return TheTable().resources; }

}  // namespace kube::schema
