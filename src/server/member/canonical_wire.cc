#include "member/canonical_wire.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "base/wire.h"

namespace member {
namespace {

using FieldInfo = google::protobuf::FieldDescriptor;
using MessageInfo = google::protobuf::Descriptor;

// The field that `reader` is at; null if `type` has none with this number and wire type.
const FieldInfo* KnownField(const MessageInfo& type, const base::wire::Reader& reader) {
  const FieldInfo* field = type.FindFieldByNumber(static_cast<int>(reader.field()));
  if (field == nullptr) return nullptr;
  const bool has_length =
      field->cpp_type() == FieldInfo::CPPTYPE_STRING || field->message_type() != nullptr;
  return reader.type() == (has_length ? base::wire::Type::kBytes : base::wire::Type::kVarint)
             ? field
             : nullptr;
}

bool AreAlternatives(const FieldInfo* a, const FieldInfo* b) {
  return a != b && a->containing_oneof() != nullptr &&
         a->containing_oneof() == b->containing_oneof();
}

// Whether libraries leave this value out.
bool IsDefault(const FieldInfo& field, uint64_t number, std::string_view bytes) {
  return number == 0 && bytes.empty() && !field.is_repeated() && !field.has_presence();
}

size_t ShortestEncoding(const base::wire::Reader& reader) {
  using base::wire::VarintSize;
  const size_t tag = VarintSize(uint64_t{reader.field()} << 3);
  if (reader.type() == base::wire::Type::kVarint) return tag + VarintSize(reader.varint());
  return tag + VarintSize(reader.bytes().size()) + reader.bytes().size();
}

struct FieldValue {
  const FieldInfo* field = nullptr;
  uint64_t number = 0;
  std::string bytes;
};

// The values that count, without looking into messages: to merge two is to concatenate them.
std::vector<FieldValue> FinalValues(const MessageInfo& type, std::string_view bytes) {
  std::vector<FieldValue> singular;
  std::vector<FieldValue> values;
  for (base::wire::Reader reader(bytes); reader.Next();) {
    const FieldInfo* const field = KnownField(type, reader);
    if (field == nullptr) continue;
    if (field->is_repeated()) {
      values.push_back({field, reader.varint(), std::string(reader.bytes())});
      continue;
    }
    std::erase_if(singular, [&](const FieldValue& v) { return AreAlternatives(v.field, field); });
    auto value = std::find_if(singular.begin(), singular.end(),
                              [&](const FieldValue& v) { return v.field == field; });
    if (value == singular.end()) value = singular.insert(value, {.field = field});
    value->number = reader.varint();
    if (field->message_type() == nullptr) value->bytes.clear();
    value->bytes.append(reader.bytes());
  }
  for (FieldValue& value : singular) {
    if (!IsDefault(*value.field, value.number, value.bytes)) values.push_back(std::move(value));
  }
  return values;
}

}  // namespace

// Not recursive: the sender chooses the depth.
bool IsCanonical(const MessageInfo& type, std::string_view bytes) {
  absl::InlinedVector<std::pair<const MessageInfo*, std::string_view>, 8> pending = {
      {&type, bytes}};
  while (!pending.empty()) {
    const MessageInfo* const message = pending.back().first;
    const std::string_view encoded = pending.back().second;
    pending.pop_back();

    absl::InlinedVector<const FieldInfo*, 16> singular;
    size_t shortest = 0;
    for (base::wire::Reader reader(encoded); reader.Next();) {
      const FieldInfo* const field = KnownField(*message, reader);
      if (field == nullptr || IsDefault(*field, reader.varint(), reader.bytes())) return false;
      for (const FieldInfo* earlier : singular) {
        if (earlier == field || AreAlternatives(earlier, field)) return false;
      }
      if (!field->is_repeated()) singular.push_back(field);
      if (field->message_type() != nullptr)
        pending.emplace_back(field->message_type(), reader.bytes());
      shortest += ShortestEncoding(reader);
    }
    // What is left over is padding, a group, which the reader skips, or malformed.
    if (shortest != encoded.size()) return false;
  }
  return true;
}

std::string Canonical(const MessageInfo& type, std::string_view bytes) {
  std::string out;
  for (FieldValue& value : FinalValues(type, bytes)) {
    const auto number = static_cast<uint32_t>(value.field->number());
    if (const MessageInfo* message = value.field->message_type()) {
      value.bytes = Canonical(*message, value.bytes);
    } else if (value.field->cpp_type() != FieldInfo::CPPTYPE_STRING) {
      base::wire::AppendUint(&out, number, value.number);
      continue;
    }
    base::wire::AppendBytes(&out, number, value.bytes);
  }
  return out;
}

}  // namespace member
