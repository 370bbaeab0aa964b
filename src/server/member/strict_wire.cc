#include "member/strict_wire.h"

#include <google/protobuf/descriptor.h>

#include <cstdint>
#include <tuple>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "base/utf8.h"

namespace member {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

constexpr size_t kGoDepthMax = 10000;
constexpr uint64_t kFieldNumberMax = (1 << 29) - 1;
// Go skips the contents of a group with a more generous limit.
constexpr uint64_t kFieldNumberInGroupMax = INT32_MAX;

enum WireType : uint8_t {
  kWireVarint = 0,
  kWireFixed64 = 1,
  kWireBytes = 2,
  kWireStartGroup = 3,
  kWireEndGroup = 4,
  kWireFixed32 = 5,
};

bool ConsumeVarint(std::string_view* in, uint64_t* value) {
  *value = 0;
  for (unsigned shift = 0; shift < 64 && !in->empty(); shift += 7) {
    const auto byte = static_cast<uint8_t>(in->front());
    in->remove_prefix(1);
    if (shift == 63 && byte > 1) return false;
    *value |= static_cast<uint64_t>(byte & 0x7f) << shift;
    if (byte < 0x80) return true;
  }
  return false;
}

// Consumes a value of any wire type other than the two that delimit groups.
bool ConsumeValue(uint64_t wire_type, std::string_view* in, std::string_view* payload) {
  uint64_t size = 0;
  switch (wire_type) {
    case kWireVarint:
      return ConsumeVarint(in, &size);
    case kWireFixed64:
      size = 8;
      break;
    case kWireFixed32:
      size = 4;
      break;
    case kWireBytes:
      if (!ConsumeVarint(in, &size)) return false;
      break;
    default:
      return false;
  }
  if (size > in->size()) return false;
  *payload = in->substr(0, size);
  in->remove_prefix(size);
  return true;
}

}  // namespace

// Not recursive: the sender chooses the depth.
bool ParsesInGo(const Descriptor& outermost, std::string_view in) {
  const Descriptor* type = &outermost;
  // Of each message around the present one: its type, and what is left of it.
  absl::InlinedVector<std::pair<const Descriptor*, std::string_view>, 8> enclosing;
  std::vector<uint64_t> open_groups;
  while (true) {
    if (in.empty()) {
      if (!open_groups.empty()) return false;
      if (enclosing.empty()) return true;
      std::tie(type, in) = enclosing.back();
      enclosing.pop_back();
      continue;
    }

    uint64_t tag = 0;
    if (!ConsumeVarint(&in, &tag)) return false;
    const uint64_t number = tag >> 3;
    const uint64_t wire_type = tag & 7;
    if (number == 0 || number > (open_groups.empty() ? kFieldNumberMax : kFieldNumberInGroupMax))
      return false;

    if (wire_type == kWireStartGroup) {
      if (open_groups.size() > kGoDepthMax) return false;
      open_groups.push_back(number);
      continue;
    }
    if (wire_type == kWireEndGroup) {
      if (open_groups.empty() || open_groups.back() != number) return false;
      open_groups.pop_back();
      continue;
    }

    std::string_view payload;
    if (!ConsumeValue(wire_type, &in, &payload)) return false;
    // A field with another wire type than its own counts as unknown, and so does all in a group.
    if (wire_type != kWireBytes || !open_groups.empty()) continue;
    const FieldDescriptor* field = type->FindFieldByNumber(static_cast<int>(number));
    if (field == nullptr) continue;
    if (field->type() == FieldDescriptor::TYPE_STRING && !base::IsUtf8(payload)) return false;
    if (field->type() != FieldDescriptor::TYPE_MESSAGE) continue;
    enclosing.emplace_back(type, in);
    if (enclosing.size() >= kGoDepthMax) return false;
    type = field->message_type();
    in = payload;
  }
}

}  // namespace member
