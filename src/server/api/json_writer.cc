// WireToJson. It prints from the wire format: the library would parse a response, serialise it and
// parse it again, at several times the cost of the call itself.
#include <fmt/format.h>
#include <google/protobuf/descriptor.h>
#include <openssl/evp.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "api/json.h"
#include "base/log.h"
#include "base/utf8.h"
#include "base/wire.h"

namespace api {
namespace {

class JsonWriter {
 public:
  explicit JsonWriter(std::string* out) : out_(*out) {}

  // False if `bytes` are no message of this type. Fields come in the order of their numbers.
  bool Message(std::string_view bytes, const google::protobuf::Descriptor& type, int depth) {
    const size_t first = values_.size();
    if (depth > kDepthMax || !Collect(bytes, type)) return false;
    const size_t last = values_.size();
    out_ += '{';
    for (size_t begin = first, end = first; begin < last; begin = end) {
      while (end < last && values_[end].field == values_[begin].field) ++end;
      if (!Member(begin, end, depth)) return false;
    }
    Close('}');
    values_.resize(first);
    return true;
  }

 private:
  using Field = google::protobuf::FieldDescriptor;
  static constexpr int kDepthMax = 100;  // as the library's parser

  struct Value {
    const Field* field = nullptr;
    uint64_t number = 0;
    std::string_view bytes = {};
  };

  // Appends the known fields to values_.
  bool Collect(std::string_view bytes, const google::protobuf::Descriptor& type) {
    const auto first = std::ssize(values_);
    base::wire::Reader reader(bytes);
    while (reader.Next()) {
      const Field* const field = FieldOf(type, static_cast<int>(reader.field()));
      if (field == nullptr) continue;
      if (field->cpp_type() != Field::CPPTYPE_STRING &&
          field->cpp_type() != Field::CPPTYPE_MESSAGE) {
        reader.EachVarint([&](uint64_t number) { values_.push_back({field, number}); });
      } else if (reader.Expect(base::wire::Type::kBytes)) {
        values_.push_back({field, 0, reader.bytes()});
      }
    }
    const auto number_of = [](const Value& value) { return value.field->number(); };
    if (!std::ranges::is_sorted(values_.begin() + first, values_.end(), {}, number_of))
      std::ranges::stable_sort(values_.begin() + first, values_.end(), {}, number_of);
    return reader.ok();
  }

  static const Field* FieldOf(const google::protobuf::Descriptor& type, int number) {
    const bool is_in_place =
        number > 0 && number <= type.field_count() && type.field(number - 1)->number() == number;
    return is_in_place ? type.field(number - 1) : type.FindFieldByNumber(number);
  }

  // All values of one field. They are named by position, since nested messages move values_.
  bool Member(size_t begin, size_t end, int depth) {
    Value value = values_[end - 1];
    const Field& field = *value.field;
    const bool is_default = value.number == 0 && value.bytes.empty();
    if (is_default && !field.is_repeated() && !field.has_presence()) return true;
    out_ += '"';
    out_ += field.name();
    out_ += "\":";
    if (field.is_repeated()) {
      out_ += '[';
      for (size_t i = begin; i < end; ++i) {
        if (!Print(values_[i], depth)) return false;
        out_ += ',';
      }
      Close(']');
    } else {
      // Of a field that comes twice, a message is merged and any other value replaced.
      std::string merged;
      if (end - begin > 1 && field.cpp_type() == Field::CPPTYPE_MESSAGE) {
        for (size_t i = begin; i < end; ++i) merged += values_[i].bytes;
        value.bytes = merged;
      }
      if (!Print(value, depth)) return false;
    }
    out_ += ',';
    return true;
  }

  // The types that etcd's messages have.
  bool Print(Value value, int depth) {
    switch (value.field->type()) {
      case Field::TYPE_MESSAGE:
        return Message(value.bytes, *value.field->message_type(), depth + 1);
      case Field::TYPE_BYTES:
        Base64(value.bytes);
        return true;
      case Field::TYPE_STRING:
        out_ += base::JsonString(value.bytes);
        return base::IsUtf8(value.bytes);
      case Field::TYPE_BOOL:
        out_ += value.number != 0 ? "true" : "false";
        return true;
      case Field::TYPE_INT64:
        Quoted(TextOf(fmt::format_int(static_cast<int64_t>(value.number))));
        return true;
      case Field::TYPE_UINT64:
        Quoted(TextOf(fmt::format_int(value.number)));
        return true;
      case Field::TYPE_UINT32:
        out_ += TextOf(fmt::format_int(static_cast<uint32_t>(value.number)));
        return true;
      case Field::TYPE_ENUM:
        Enum(*value.field->enum_type(), static_cast<int32_t>(value.number));
        return true;
      default:
        return false;
    }
  }

  static std::string_view TextOf(const fmt::format_int& number) {
    return {number.data(), number.size()};
  }

  void Quoted(std::string_view text) {
    out_ += '"';
    out_ += text;
    out_ += '"';
  }

  void Enum(const google::protobuf::EnumDescriptor& type, int32_t number) {
    if (const auto* const known = type.FindValueByNumber(number)) return Quoted(known->name());
    out_ += TextOf(fmt::format_int(number));
  }

  void Base64(std::string_view bytes) {
    out_ += '"';
    const size_t at = out_.size();
    out_.resize(at + (bytes.size() + 2) / 3 * 4 + 1);  // and the zero that it ends with
    EVP_EncodeBlock(reinterpret_cast<unsigned char*>(out_.data() + at),
                    reinterpret_cast<const unsigned char*>(bytes.data()),
                    static_cast<int>(bytes.size()));
    out_.back() = '"';
  }

  // In the place of the comma after the last item, if there was one.
  void Close(char bracket) {
    if (out_.back() == ',') out_.pop_back();
    out_ += bracket;
  }

  std::string& out_;
  std::vector<Value> values_;  // of the messages that are open, the outermost first
};

}  // namespace

absl::StatusOr<std::string> WireToJson(std::string_view bytes,
                                       const google::protobuf::Message& response) {
  std::string json;
  json.reserve(2 * bytes.size());
  if (!JsonWriter(&json).Message(bytes, *response.GetDescriptor(), 0))
    return absl::InternalError("grpc: the response cannot be read");
  return json;
}

}  // namespace api
