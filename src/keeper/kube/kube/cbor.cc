// CBOR (RFC 8949) as far as it stands for JSON.
#include <bit>
#include <cmath>
#include <cstdint>
#include <limits>
#include <utility>

#include "base/base64.h"
#include "base/status.h"
#include "kube/codecs.h"

namespace kube {
namespace {

class CborReader {
 public:
  explicit CborReader(std::string_view bytes) : rest_(bytes) {}

  bool at_end() const { return rest_.empty(); }
  static absl::Status Malformed() {
    return absl::DataLossError("the object's CBOR is truncated or malformed");
  }

  absl::StatusOr<nlohmann::json> Item(int depth) {
    if (depth > kNestingMax) return TooDeep();
    ASSIGN_OR_RETURN(const Head head, ReadHead());
    switch (head.major) {
      case kUnsigned:
        return nlohmann::json(head.argument);
      case kNegative:
        if (head.argument > uint64_t{std::numeric_limits<int64_t>::max()}) return Malformed();
        return nlohmann::json(-1 - static_cast<int64_t>(head.argument));
      case kByteString:
      case kTextString: {
        ASSIGN_OR_RETURN(const std::string bytes, String(head));
        return nlohmann::json(ValidUtf8(bytes));
      }
      case kArray:
      case kMap:
        return Container(head, depth);
      case kTag:
        return head.argument == kBase64Tag ? Base64() : Item(depth + 1);
      default:
        return Simple(head);
    }
  }

 private:
  enum Major { kUnsigned, kNegative, kByteString, kTextString, kArray, kMap, kTag, kSimple };
  static constexpr int kIndefinite = 31;
  static constexpr uint64_t kBase64Tag = 22;

  struct Head {
    int major = 0;
    int info = 0;
    uint64_t argument = 0;
  };

  absl::StatusOr<Head> ReadHead() {
    if (rest_.empty()) return Malformed();
    const auto first = static_cast<uint8_t>(rest_[0]);
    rest_.remove_prefix(1);
    Head head{.major = first >> 5, .info = first & 31};
    if (head.info < 24) {
      head.argument = static_cast<uint64_t>(head.info);
    } else if (head.info < 28) {
      const size_t size = size_t{1} << (head.info - 24);
      if (rest_.size() < size) return Malformed();
      for (const char c : rest_.substr(0, size)) {
        head.argument = head.argument << 8 | static_cast<uint8_t>(c);
      }
      rest_.remove_prefix(size);
    } else if (head.info != kIndefinite || head.major < kByteString || head.major > kMap) {
      return Malformed();
    }
    return head;
  }

  // Consumes the end of an item of indefinite length, if it comes next.
  bool Break() {
    if (!rest_.starts_with('\xff')) return false;
    rest_.remove_prefix(1);
    return true;
  }

  absl::StatusOr<std::string> String(const Head& head) {
    std::string bytes;
    if (head.info != kIndefinite) {
      if (head.argument > rest_.size()) return Malformed();
      bytes = rest_.substr(0, head.argument);
      rest_.remove_prefix(head.argument);
      return bytes;
    }
    while (!Break()) {
      ASSIGN_OR_RETURN(const Head chunk, ReadHead());
      if (chunk.major != head.major || chunk.info == kIndefinite) return Malformed();
      ASSIGN_OR_RETURN(const std::string part, String(chunk));
      bytes += part;
    }
    return bytes;
  }

  absl::StatusOr<nlohmann::json> Base64() {
    ASSIGN_OR_RETURN(const Head head, ReadHead());
    if (head.major != kByteString) return Malformed();
    ASSIGN_OR_RETURN(const std::string bytes, String(head));
    return nlohmann::json(base::EncodeBase64(bytes));
  }

  absl::StatusOr<nlohmann::json> Container(const Head& head, int depth) {
    nlohmann::json out = head.major == kMap ? nlohmann::json::object() : nlohmann::json::array();
    for (uint64_t i = 0; head.info == kIndefinite ? !Break() : i < head.argument; ++i) {
      ASSIGN_OR_RETURN(nlohmann::json item, Item(depth + 1));
      if (head.major == kArray) {
        out.push_back(std::move(item));
        continue;
      }
      if (!item.is_string()) return Malformed();
      ASSIGN_OR_RETURN(out[item.get<std::string>()], Item(depth + 1));
    }
    return out;
  }

  static double HalfFloat(uint64_t bits) {
    const int exponent = static_cast<int>(bits >> 10 & 31);
    const auto fraction = static_cast<double>(bits & 1023);
    const double size = exponent == 0    ? std::ldexp(fraction, -24)
                        : exponent == 31 ? std::numeric_limits<double>::infinity()
                                         : std::ldexp(fraction + 1024, exponent - 25);
    return (bits & 0x8000) != 0 ? -size : size;
  }

  static absl::StatusOr<nlohmann::json> Simple(const Head& head) {
    if (head.info == 20 || head.info == 21) return nlohmann::json(head.info == 21);
    if (head.info == 22) return nlohmann::json();
    if (head.info < 25) return Malformed();
    const double number = head.info == 25 ? HalfFloat(head.argument)
                          : head.info == 26
                              ? double{std::bit_cast<float>(static_cast<uint32_t>(head.argument))}
                              : std::bit_cast<double>(head.argument);
    if (!std::isfinite(number)) return Malformed();
    return nlohmann::json(number);
  }

  std::string_view rest_;
};

}  // namespace

absl::StatusOr<nlohmann::json> DecodeCbor(std::string_view bytes, int depth) {
  CborReader reader(bytes);
  ASSIGN_OR_RETURN(nlohmann::json json, reader.Item(depth));
  if (!reader.at_end()) return CborReader::Malformed();
  return json;
}

}  // namespace kube
