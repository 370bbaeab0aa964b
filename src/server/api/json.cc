#include "api/json.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <limits>
#include <memory>
#include <optional>
#include <system_error>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/base64.h"
#include "base/go_text.h"
#include "base/status.h"
#include "base/utf8.h"
#include "member/errors.h"

namespace api {
namespace {

namespace protobuf = google::protobuf;

// Reads the first value of a body by the strict grammar of RFC 8259, and into a message what etcd's
// decoder takes. The library's own parser is another one: it takes single quotes, one value for a
// list and numbers for flags, and refuses base64 with line ends or stray bits at the end.
class JsonReader {
 public:
  explicit JsonReader(std::string_view text)
      : text_(text), items_left_(std::max(kItemsAlwaysRead, text.size() / kItemBytesMin)) {}

  // Leaves the message as it is when there are only blanks.
  absl::Status Read(protobuf::Message* message) {
    SkipBlanks();
    return at_ < text_.size() ? Message(message, 0) : absl::OkStatus();
  }

 private:
  // 30 transactions within each other, of three levels each. WireToJson prints their response.
  static constexpr int kDepthMax = 95;
  // An item of a list takes up to 100 bytes of memory, even if it is only `{}`.
  static constexpr size_t kItemsAlwaysRead = 1 << 17;
  static constexpr size_t kItemBytesMin = 32;

  absl::Status Unexpected(std::string_view where) const {
    if (at_ >= text_.size()) return absl::InvalidArgumentError("unexpected EOF");
    const std::string quoted = base::GoQuote(text_.substr(at_, 1));
    const std::string inner = text_[at_] == '"'    ? "\""
                              : text_[at_] == '\'' ? "\\'"
                                                   : quoted.substr(1, quoted.size() - 2);
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "invalid character '{}' {}", inner,
                            where);
  }
  bool Has(char c) const { return at_ < text_.size() && text_[at_] == c; }
  bool HasDigit() const { return at_ < text_.size() && text_[at_] >= '0' && text_[at_] <= '9'; }
  void SkipBlanks() {
    while (Has(' ') || Has('\t') || Has('\n') || Has('\r')) ++at_;
  }

  // --- grammar ---

  // Any value. What a string means goes to `string`, if that is wanted.
  absl::Status Value(int depth, std::string* string = nullptr) {
    if (depth > kDepthMax) return absl::InvalidArgumentError("exceeded max depth");
    if (Has('{')) return Object(depth, [&](const std::string&) { return Value(depth + 1); });
    if (Has('[')) return Array([&] { return Value(depth + 1); });
    if (Has('"')) return String(string);
    if (Has('-') || HasDigit()) return Number();
    for (const std::string_view word : {"true", "false", "null"}) {
      if (!Has(word[0])) continue;
      for (const char c : word) {
        if (!Has(c)) return Unexpected("in literal " + std::string(word));
        ++at_;
      }
      return absl::OkStatus();
    }
    return Unexpected("looking for beginning of value");
  }

  absl::Status Object(int depth, absl::FunctionRef<absl::Status(const std::string& name)> value) {
    if (depth > kDepthMax) return absl::InvalidArgumentError("exceeded max depth");
    ++at_;
    SkipBlanks();
    if (Has('}')) return ++at_, absl::OkStatus();
    while (true) {
      SkipBlanks();
      if (!Has('"')) return Unexpected("looking for beginning of object key string");
      std::string name;
      RETURN_IF_ERROR(String(&name));
      SkipBlanks();
      if (!Has(':')) return Unexpected("after object key");
      ++at_;
      SkipBlanks();
      RETURN_IF_ERROR(value(name));
      SkipBlanks();
      if (Has('}')) return ++at_, absl::OkStatus();
      if (!Has(',')) return Unexpected("after object key:value pair");
      ++at_;
    }
  }

  absl::Status Array(absl::FunctionRef<absl::Status()> element) {
    ++at_;
    SkipBlanks();
    if (Has(']')) return ++at_, absl::OkStatus();
    while (true) {
      SkipBlanks();
      RETURN_IF_ERROR(element());
      SkipBlanks();
      if (Has(']')) return ++at_, absl::OkStatus();
      if (!Has(',')) return Unexpected("after array element");
      ++at_;
    }
  }

  // How many characters follow that are ASCII and stand for themselves in a string.
  size_t PlainBytes() const {
    static constexpr auto kIsPlain = [] {
      std::array<bool, 256> table{};
      for (size_t c = 0x20; c < 0x80; ++c) table[c] = c != '"' && c != '\\';
      return table;
    }();
    const std::string_view rest = text_.substr(at_);
    const auto is_plain = [](char c) { return kIsPlain[static_cast<unsigned char>(c)]; };
    return static_cast<size_t>(std::find_if_not(rest.begin(), rest.end(), is_plain) - rest.begin());
  }

  absl::Status String(std::string* out) {
    std::string ignored;
    if (out == nullptr) out = &ignored;
    ++at_;
    while (true) {
      const size_t begin = at_;
      while (at_ < text_.size() && text_[at_] != '"' && text_[at_] != '\\') {
        const auto c = static_cast<unsigned char>(text_[at_]);
        if (c < 0x20) return Unexpected("in string literal");
        const size_t length = c < 0x80 ? PlainBytes() : base::Utf8Length(text_.substr(at_));
        if (length == 0) return absl::InvalidArgumentError("invalid UTF-8 in string");
        at_ += length;
      }
      out->append(text_.substr(begin, at_ - begin));
      if (at_ >= text_.size()) return Unexpected("in string literal");
      if (text_[at_++] == '"') return absl::OkStatus();
      RETURN_IF_ERROR(Escape(out));
    }
  }

  absl::Status Escape(std::string* out) {
    constexpr std::string_view kEscapes = "\"\\/bfnrt";
    constexpr std::string_view kMeanings = "\"\\/\b\f\n\r\t";
    if (!Has('u')) {
      const size_t which = at_ < text_.size() ? kEscapes.find(text_[at_]) : kEscapes.npos;
      if (which == kEscapes.npos) return Unexpected("in string escape code");
      ++at_;
      out->push_back(kMeanings[which]);
      return absl::OkStatus();
    }
    ASSIGN_OR_RETURN(uint32_t rune, HexRune());
    if (rune >= 0xd800 && rune < 0xe000) {  // half of a pair
      uint32_t low = 0;
      if (rune < 0xdc00 && text_.substr(at_).starts_with("\\u")) {
        ++at_;
        ASSIGN_OR_RETURN(low, HexRune());
      }
      if (low < 0xdc00 || low >= 0xe000)
        return absl::InvalidArgumentError("invalid escape code in string");
      rune = 0x10000 + ((rune - 0xd800) << 10) + (low - 0xdc00);
    }
    const auto last = [rune](int shift) {
      return static_cast<char>(0x80 | (rune >> shift & 0x3f));
    };
    if (rune < 0x80) {
      out->push_back(static_cast<char>(rune));
    } else if (rune < 0x800) {
      out->append({static_cast<char>(0xc0 | rune >> 6), last(0)});
    } else if (rune < 0x10000) {
      out->append({static_cast<char>(0xe0 | rune >> 12), last(6), last(0)});
    } else {
      out->append({static_cast<char>(0xf0 | rune >> 18), last(12), last(6), last(0)});
    }
    return absl::OkStatus();
  }

  // The four digits behind the u of an escape.
  absl::StatusOr<uint32_t> HexRune() {
    ++at_;
    const std::string_view digits = text_.substr(at_, 4);
    uint32_t rune = 0;
    const char* end = std::from_chars(digits.data(), digits.data() + digits.size(), rune, 16).ptr;
    at_ += static_cast<size_t>(end - digits.data());
    if (end != digits.data() + 4) return Unexpected("in \\u hexadecimal character escape");
    return rune;
  }

  absl::Status Digits() {
    if (!HasDigit()) return Unexpected("in numeric literal");
    while (HasDigit()) ++at_;
    return absl::OkStatus();
  }

  absl::Status Number() {
    if (Has('-')) ++at_;
    if (Has('0')) {
      ++at_;
    } else {
      RETURN_IF_ERROR(Digits());
    }
    if (Has('.')) {
      ++at_;
      RETURN_IF_ERROR(Digits());
    }
    if (Has('e') || Has('E')) {
      ++at_;
      if (Has('+') || Has('-')) ++at_;
      RETURN_IF_ERROR(Digits());
    }
    return absl::OkStatus();
  }

  // --- messages ---

  absl::Status Message(protobuf::Message* message, int depth) {
    if (!Has('{')) return Mismatch(depth, "message", message->GetDescriptor()->name());
    std::vector<const protobuf::FieldDescriptor*> seen;
    return Object(depth, [&](const std::string& name) -> absl::Status {
      const protobuf::FieldDescriptor* field = FindField(*message->GetDescriptor(), name);
      if (field == nullptr) return Value(depth + 1);
      if (std::find(seen.begin(), seen.end(), field) != seen.end())
        return absl::InvalidArgumentError("duplicate field \"" + name + "\"");
      seen.push_back(field);
      if (Has('n')) return Value(depth + 1);  // as if it were not there
      if (field->is_repeated()) {
        if (!Has('[')) return Mismatch(depth + 1, "list", name);
        return Array([&] {
          if (items_left_-- > 0) return Field(message, field, depth + 2);
          // Only transactions have lists of messages.
          return field->message_type() != nullptr
                     ? member::TooManyOpsError()
                     : absl::InvalidArgumentError("too many items in list " + name);
        });
      }
      if (const auto* oneof = field->containing_oneof();
          oneof != nullptr && message->GetReflection()->HasOneof(*message, oneof)) {
        return absl::InvalidArgumentError("oneof " + oneof->full_name() + " is already set");
      }
      return Field(message, field, depth + 1);
    });
  }

  static const protobuf::FieldDescriptor* FindField(const protobuf::Descriptor& type,
                                                    std::string_view name) {
    for (int i = 0; i < type.field_count(); ++i) {
      if (type.field(i)->json_name() == name || type.field(i)->name() == name) return type.field(i);
    }
    return nullptr;
  }

  // Sets the field, or adds to it if it is a list.
  absl::Status Field(protobuf::Message* message, const protobuf::FieldDescriptor* field,
                     int depth) {
    using Type = protobuf::FieldDescriptor;
    const protobuf::Reflection& fields = *message->GetReflection();
    const bool list = field->is_repeated();
    if (field->cpp_type() == Type::CPPTYPE_MESSAGE) {
      return Message(
          list ? fields.AddMessage(message, field) : fields.MutableMessage(message, field), depth);
    }
    const size_t begin = at_;
    const bool quoted = Has('"');
    std::string text;
    RETURN_IF_ERROR(Value(depth, &text));
    const std::string_view raw = text_.substr(begin, at_ - begin);
    bool fits = false;
    // The types that requests have.
    switch (field->cpp_type()) {
      case Type::CPPTYPE_BOOL:
        fits = !list && (raw == "true" || raw == "false");
        if (fits) fields.SetBool(message, field, raw == "true");
        break;
      case Type::CPPTYPE_INT64:
        if (const auto number = Integer<int64_t>(quoted ? text : raw); !list && number) {
          fits = true;
          fields.SetInt64(message, field, *number);
        }
        break;
      case Type::CPPTYPE_UINT64:
        if (const auto number = Integer<uint64_t>(quoted ? text : raw); !list && number) {
          fits = true;
          fields.SetUInt64(message, field, *number);
        }
        break;
      case Type::CPPTYPE_ENUM:
        if (const auto number = quoted ? EnumOf(*field, text) : Integer<int32_t>(raw)) {
          fits = true;
          list ? fields.AddEnumValue(message, field, *number)
               : fields.SetEnumValue(message, field, *number);
        } else {
          fits = quoted;  // an unknown name is passed over like an unknown field
        }
        break;
      case Type::CPPTYPE_STRING:
        fits = quoted;
        if (field->type() == Type::TYPE_BYTES) {
          auto bytes = quoted ? FromBase64(text) : std::nullopt;
          fits = bytes.has_value();
          if (fits) text = *std::move(bytes);
        }
        if (fits) {
          list ? fields.AddString(message, field, std::move(text))
               : fields.SetString(message, field, std::move(text));
        }
        break;
      default:
        break;
    }
    return fits ? absl::OkStatus() : Invalid(field->type_name(), field->name(), raw);
  }

  static std::optional<int32_t> EnumOf(const protobuf::FieldDescriptor& field,
                                       const std::string& name) {
    const auto* value = field.enum_type()->FindValueByName(name);
    return value == nullptr ? std::nullopt : std::optional(value->number());
  }

  absl::Status Mismatch(int depth, std::string_view wanted, std::string_view name) {
    const size_t begin = at_;
    RETURN_IF_ERROR(Value(depth));
    return Invalid(wanted, name, text_.substr(begin, at_ - begin));
  }

  static absl::Status Invalid(std::string_view wanted, std::string_view name,
                              std::string_view raw) {
    constexpr size_t kShownMax = 100;
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "invalid value for {} {}: {}",
                            wanted, name, raw.substr(0, kShownMax));
  }

  // The integer that a JSON number is, in whatever form: 20, 2e1, 20.0.
  template <typename T>
  static std::optional<T> Integer(std::string_view text) {
    JsonReader reader(text);
    if (!reader.Number().ok() || reader.at_ != text.size()) return std::nullopt;
    const size_t exponent_at = text.find_first_of("eE");
    int exponent = 0;
    if (exponent_at != text.npos) {
      const char* begin = text.data() + exponent_at + 1;
      if (*begin == '+') ++begin;
      // Beyond an int it fits nothing but 0.
      if (std::from_chars(begin, text.data() + text.size(), exponent).ec != std::errc())
        exponent = std::numeric_limits<int>::max();
    }
    std::string digits;
    for (const char c : text.substr(0, exponent_at)) {
      if (c == '.') {
        exponent -= static_cast<int>(text.substr(0, exponent_at).size() - text.find('.') - 1);
      } else if (c != '-' && (c != '0' || !digits.empty())) {
        digits.push_back(c);
      }
    }
    if (digits.empty()) return T{0};
    for (; exponent < 0 && digits.back() == '0'; ++exponent) digits.pop_back();
    constexpr int kDigitsMax = 20;
    if (exponent < 0 || exponent > kDigitsMax) return std::nullopt;
    digits.append(static_cast<size_t>(exponent), '0');
    if (text[0] == '-') digits.insert(0, 1, '-');
    T value = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value);
    if (error != std::errc() || end != digits.data() + digits.size()) return std::nullopt;
    return value;
  }

  // Either alphabet, line ends anywhere, and padding exactly where the length is a multiple of 4.
  static std::optional<std::string> FromBase64(std::string_view text) {
    const bool url = text.contains('-') || text.contains('_');
    return base::DecodeBase64(text, {.url = url, .padded = text.size() % 4 == 0});
  }

  const std::string_view text_;
  size_t at_ = 0;
  size_t items_left_;
};

}  // namespace

absl::StatusOr<std::string> JsonToWire(std::string_view body, const protobuf::Message& request) {
  const std::unique_ptr<protobuf::Message> message(request.New());
  RETURN_IF_ERROR(JsonReader(body).Read(message.get()));
  return message->SerializeAsString();
}

}  // namespace api
