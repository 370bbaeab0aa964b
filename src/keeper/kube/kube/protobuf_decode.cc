// Protobuf to the JSON that Go's encoding/json makes of the same object.
#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cmath>
#include <utility>

#include "absl/time/time.h"
#include "base/base64.h"
#include "base/status.h"
#include "base/wire.h"
#include "kube/codecs.h"
#include "kube/schema.h"
#include "text/escape.h"

namespace kube {
namespace {

// Two bytes on the wire can stand for a message with dozens of zero fields.
constexpr size_t kDecodedValuesMax = 2'000'000;

// One occurrence of a field. The default is what an absent field is read as.
struct WireValue {
  base::wire::Type type = base::wire::Type::kBytes;
  uint64_t number = 0;
  std::string_view bytes;

  static WireValue Of(const base::wire::Reader& reader) {
    return {.type = reader.type(), .number = reader.varint(), .bytes = reader.bytes()};
  }
};

base::wire::Type WireTypeOf(schema::Type type) {
  switch (type) {
    case schema::Type::kBool:
    case schema::Type::kInt32:
    case schema::Type::kInt64:
      return base::wire::Type::kVarint;
    case schema::Type::kDouble:
      return base::wire::Type::kFixed64;
    default:
      return base::wire::Type::kBytes;
  }
}

void AppendRawField(std::string* out, uint32_t field, const WireValue& value) {
  if (value.type == base::wire::Type::kBytes)
    return base::wire::AppendBytes(out, field, value.bytes);
  if (value.type == base::wire::Type::kVarint)
    return base::wire::AppendUint(out, field, value.number);
  base::wire::AppendTag(out, field, value.type);
  for (int i = 0; i < (value.type == base::wire::Type::kFixed64 ? 8 : 4); ++i) {
    out->push_back(static_cast<char>(value.number >> (8 * i)));
  }
}

// Whether `omitempty` or `omitzero` drops a field that is no pointer. The former keeps structs.
bool IsOmitted(const schema::Field& field, const nlohmann::json& value) {
  if (field.omit == schema::Omit::kNever) return false;
  switch (field.type) {
    case schema::Type::kString:
    case schema::Type::kBytes:
      return value.get_ref<const std::string&>().empty();
    case schema::Type::kBool:
      return !value.get<bool>();
    case schema::Type::kInt32:
    case schema::Type::kInt64:
    case schema::Type::kDouble:
      return value == 0;
    case schema::Type::kStrings:
      return value.empty();
    default:
      return field.omit == schema::Omit::kZero && value.is_null();
  }
}

nlohmann::json ChosenOfUnion(schema::Message::Union one_of, nlohmann::json fields) {
  for (const char* list : {"JSONSchemas", "Property"}) {
    if (!At(fields, list).empty()) return std::move(fields[list]);
  }
  const bool is_bool =
      one_of == schema::Message::Union::kSchemaOrBool && fields["Schema"].is_null();
  return std::move(fields[is_bool ? "Allows" : "Schema"]);
}

class ProtobufDecoder {
 public:
  ProtobufDecoder(const DecodeOptions& options, std::vector<std::string>* unknown_fields)
      : options_(options), unknown_fields_(unknown_fields) {}

  // Adds the fields of one message to the JSON object `out`.
  absl::Status Fill(const schema::Message& message, std::string_view bytes, int depth,
                    nlohmann::json& out) {
    if (depth > kNestingMax) return TooDeep();
    std::vector<bool> seen(message.fields.size());
    std::string unknown;
    base::wire::Reader reader(bytes);
    while (reader.Next()) {
      const auto field =
          std::find_if(message.fields.begin(), message.fields.end(),
                       [&](const schema::Field& each) { return each.number == reader.field(); });
      if (field != message.fields.end()) {
        seen[static_cast<size_t>(field - message.fields.begin())] = true;
        RETURN_IF_ERROR(Set(*field, WireValue::Of(reader), depth, out));
      } else if (!options_.metadata_only) {
        NoteUnknown(reader.field());
        AppendRawField(&unknown, reader.field(), WireValue::Of(reader));
      }
    }
    if (!reader.ok()) return Malformed();

    for (size_t i = 0; i < seen.size(); ++i) {
      const schema::Field& field = message.fields[i];
      if (seen[i]) continue;
      if (field.shape == schema::Shape::kValue && field.type != schema::Type::kBytes) {
        RETURN_IF_ERROR(Set(field, {.type = WireTypeOf(field.type)}, depth, out));
      } else if (field.omit == schema::Omit::kNever) {
        out[std::string(field.name)] = nullptr;
      }
    }
    if (options_.keep_unknown && !unknown.empty()) {
      // By message, because an inlined one shares `out` with the one around it.
      out[kUnknownMember][std::string(message.name)] = base::EncodeBase64(unknown);
    }
    return absl::OkStatus();
  }

 private:
  absl::Status Malformed() const {
    return absl::DataLossError("the object's protobuf is truncated or malformed" +
                               (path_.empty() ? "" : " at " + text::Escape(path_.substr(1))));
  }

  void NoteUnknown(uint32_t field) {
    std::string name = fmt::format("{}.#{}", path_, field).substr(1);
    if (unknown_fields_->empty() || unknown_fields_->back() != name) {
      unknown_fields_->push_back(std::move(name));
    }
  }

  absl::Status Set(const schema::Field& field, const WireValue& wire, int depth,
                   nlohmann::json& out) {
    if (options_.metadata_only && field.name == "managedFields") return absl::OkStatus();
    if (field.inlined()) {
      if (wire.type != base::wire::Type::kBytes) return Malformed();
      return Fill(*field.message, wire.bytes, depth + 1, out);
    }
    const size_t path_size = path_.size();
    path_.append(".").append(field.name);
    const std::string name(field.name);
    if (field.shape == schema::Shape::kList) {
      RETURN_IF_ERROR(AddItems(field, wire, depth + 1, out[name]));
    } else if (field.shape == schema::Shape::kMap) {
      RETURN_IF_ERROR(AddEntry(field, wire, depth + 1, out[name]));
    } else {
      ASSIGN_OR_RETURN(nlohmann::json value, Value(field, wire, depth));
      if (field.shape == schema::Shape::kPointer || !IsOmitted(field, value)) {
        out[name] = std::move(value);
      }
    }
    path_.resize(path_size);
    return absl::OkStatus();
  }

  absl::Status AddItems(const schema::Field& field, const WireValue& wire, int depth,
                        nlohmann::json& list) {
    path_ += fmt::format("[{}]", list.size());
    if (wire.type != base::wire::Type::kBytes ||
        WireTypeOf(field.type) != base::wire::Type::kVarint) {
      ASSIGN_OR_RETURN(nlohmann::json item, Value(field, wire, depth));
      list.push_back(std::move(item));
      return absl::OkStatus();
    }
    // Packed integers.
    const char* const end = wire.bytes.data() + wire.bytes.size();
    for (const char* next = wire.bytes.data(); next != end;) {
      WireValue one{.type = base::wire::Type::kVarint};
      if (!base::wire::Reader::ReadVarint(&next, end, &one.number)) return Malformed();
      ASSIGN_OR_RETURN(nlohmann::json item, Value(field, one, depth));
      list.push_back(std::move(item));
    }
    return absl::OkStatus();
  }

  absl::Status AddEntry(const schema::Field& field, const WireValue& wire, int depth,
                        nlohmann::json& map) {
    if (wire.type != base::wire::Type::kBytes) return Malformed();
    ASSIGN_OR_RETURN(const WireValue key, Inner(wire.bytes, 1));
    ASSIGN_OR_RETURN(const WireValue value, Inner(wire.bytes, 2, WireTypeOf(field.type)));
    const std::string name = ValidUtf8(key.bytes);
    // Map keys can be long, and each unknown field below repeats the path.
    path_.append(".").append(name, 0, 64);
    ASSIGN_OR_RETURN(map[name], Value(field, value, depth));
    return absl::OkStatus();
  }

  // One field of a small message.
  absl::StatusOr<WireValue> Inner(std::string_view message, uint32_t field,
                                  base::wire::Type type = base::wire::Type::kBytes) const {
    WireValue value{.type = type};
    base::wire::Reader reader(message);
    while (reader.Next()) {
      if (reader.field() == field && reader.Expect(type)) value = WireValue::Of(reader);
    }
    if (!reader.ok()) return Malformed();
    return value;
  }

  absl::StatusOr<nlohmann::json> Value(const schema::Field& field, const WireValue& wire,
                                       int depth) {
    if (++values_ > kDecodedValuesMax) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "the object has more than {} values", kDecodedValuesMax);
    }
    if (wire.type != WireTypeOf(field.type)) return Malformed();
    switch (field.type) {
      case schema::Type::kString:
        return nlohmann::json(ValidUtf8(wire.bytes));
      case schema::Type::kBytes:
        return nlohmann::json(base::EncodeBase64(wire.bytes));
      case schema::Type::kBool:
        return nlohmann::json(wire.number != 0);
      case schema::Type::kInt32:
        return nlohmann::json(static_cast<int32_t>(wire.number));
      case schema::Type::kInt64:
        return nlohmann::json(static_cast<int64_t>(wire.number));
      case schema::Type::kDouble:
        return Double(std::bit_cast<double>(wire.number));
      case schema::Type::kTime:
      case schema::Type::kMicroTime:
        return Time(wire.bytes, field.type == schema::Type::kMicroTime);
      case schema::Type::kQuantity: {
        ASSIGN_OR_RETURN(const WireValue text, Inner(wire.bytes, 1));
        return nlohmann::json(text.bytes.empty() ? "0" : ValidUtf8(text.bytes));
      }
      case schema::Type::kIntOrString:
        return IntOrString(wire.bytes);
      case schema::Type::kJson: {
        ASSIGN_OR_RETURN(const WireValue raw, Inner(wire.bytes, 1));
        if (raw.bytes.empty()) return nlohmann::json();
        return DecodeDocument(raw.bytes, depth + 1);
      }
      case schema::Type::kStrings:
        return Strings(wire.bytes);
      case schema::Type::kMessage:
        break;
    }
    nlohmann::json fields = nlohmann::json::object();
    RETURN_IF_ERROR(Fill(*field.message, wire.bytes, depth + 1, fields));
    if (field.message->one_of == schema::Message::Union::kNone) return fields;
    return ChosenOfUnion(field.message->one_of, std::move(fields));
  }

  absl::StatusOr<nlohmann::json> Double(double number) const {
    if (!std::isfinite(number)) return Malformed();
    const bool whole = std::trunc(number) == number && std::abs(number) < 0x1p53;
    return whole ? nlohmann::json(static_cast<int64_t>(number)) : nlohmann::json(number);
  }

  absl::StatusOr<nlohmann::json> Time(std::string_view message, bool microseconds) const {
    constexpr int64_t kYear1 = -62'135'596'800;  // Go's zero time
    constexpr int64_t kYear10000 = 253'402'300'800;
    ASSIGN_OR_RETURN(const WireValue whole, Inner(message, 1, base::wire::Type::kVarint));
    ASSIGN_OR_RETURN(const WireValue nanos, Inner(message, 2, base::wire::Type::kVarint));
    const auto seconds = static_cast<int64_t>(whole.number);
    if (message.empty() || seconds == kYear1) return nlohmann::json();
    if (seconds < kYear1 || seconds >= kYear10000) return Malformed();
    std::string time = absl::FormatTime("%E4Y-%m-%dT%H:%M:%S", absl::FromUnixSeconds(seconds),
                                        absl::UTCTimeZone());
    if (microseconds) time += fmt::format(".{:06}", nanos.number / 1000 % 1'000'000);
    return nlohmann::json(time + "Z");
  }

  absl::StatusOr<nlohmann::json> IntOrString(std::string_view message) const {
    ASSIGN_OR_RETURN(const WireValue is_string, Inner(message, 1, base::wire::Type::kVarint));
    ASSIGN_OR_RETURN(const WireValue number, Inner(message, 2, base::wire::Type::kVarint));
    ASSIGN_OR_RETURN(const WireValue text, Inner(message, 3));
    return is_string.number != 0 ? nlohmann::json(ValidUtf8(text.bytes))
                                 : nlohmann::json(static_cast<int32_t>(number.number));
  }

  absl::StatusOr<nlohmann::json> Strings(std::string_view message) const {
    nlohmann::json list;
    base::wire::Reader reader(message);
    while (reader.Next()) {
      if (reader.field() == 1) list.push_back(ValidUtf8(reader.bytes()));
    }
    if (!reader.ok()) return Malformed();
    return list;
  }

  const DecodeOptions& options_;
  std::vector<std::string>* const unknown_fields_;
  std::string path_;  // of the value being decoded, with a leading dot
  size_t values_ = 0;
};

// runtime.Unknown.
struct Envelope {
  std::string api_version;
  std::string kind;
  std::string_view object;
};

absl::StatusOr<Envelope> ParseEnvelope(std::string_view bytes) {
  Envelope envelope;
  bool has_object = false;
  bool type_ok = true;
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1) {
      base::wire::Reader type(reader.bytes());
      while (type.Next()) {
        if (type.field() == 1) envelope.api_version = ValidUtf8(type.bytes());
        if (type.field() == 2) envelope.kind = ValidUtf8(type.bytes());
      }
      type_ok = type.ok();
    } else if (reader.field() == 2 && reader.Expect(base::wire::Type::kBytes)) {
      envelope.object = reader.bytes();
      has_object = true;
    }
  }
  if (!reader.ok() || !type_ok || !has_object) {
    return absl::DataLossError("the object's protobuf is truncated or malformed");
  }
  return envelope;
}

}  // namespace

absl::StatusOr<Object> DecodeProtobuf(std::string_view envelope, const DecodeOptions& options) {
  ASSIGN_OR_RETURN(const Envelope parts, ParseEnvelope(envelope));
  const schema::Message* kind = schema::FindKind(parts.api_version, parts.kind);
  Object object{.json = nlohmann::json::object(), .known_kind = kind != nullptr};
  if (kind == nullptr || options.metadata_only) kind = &schema::AnyKind();
  RETURN_IF_ERROR(
      ProtobufDecoder(options, &object.unknown_fields).Fill(*kind, parts.object, 1, object.json));
  object.json["apiVersion"] = parts.api_version;
  object.json["kind"] = parts.kind;
  return object;
}

}  // namespace kube
