// The reverse of protobuf_decode.cc.
#include <bit>
#include <cstdint>
#include <string>

#include "absl/time/time.h"
#include "base/base64.h"
#include "base/status.h"
#include "base/wire.h"
#include "kube/codecs.h"
#include "kube/schema.h"

namespace kube {
namespace {

absl::Status Misfit(std::string_view name) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "the field {} has a value of the wrong type", name);
}

absl::Status EncodeFields(const schema::Message& message, const nlohmann::json& json,
                          std::string* out);

absl::StatusOr<std::string> EncodeMessage(const schema::Message& message,
                                          const nlohmann::json& json) {
  std::string bytes;
  if (message.one_of == schema::Message::Union::kNone) {
    RETURN_IF_ERROR(EncodeFields(message, json, &bytes));
    return bytes;
  }
  nlohmann::json fields = {{"Allows", json != false}};
  if (json.is_object()) fields["Schema"] = json;
  if (json.is_array()) fields["JSONSchemas"] = fields["Property"] = json;
  RETURN_IF_ERROR(EncodeFields(message, fields, &bytes));
  return bytes;
}

// The payload of a length-delimited field.
absl::StatusOr<std::string> EncodePayload(const schema::Field& field, const nlohmann::json& value) {
  std::string bytes;
  if (field.type == schema::Type::kMessage) return EncodeMessage(*field.message, value);
  if (value.is_null()) return bytes;
  if (field.type == schema::Type::kJson) {
    base::wire::AppendBytes(&bytes, 1, value.dump());
    return bytes;
  }
  if (field.type == schema::Type::kIntOrString && value.is_number_integer()) {
    base::wire::AppendUint(&bytes, 2, value.get<uint64_t>());
    return bytes;
  }
  if (field.type == schema::Type::kStrings) {
    for (const nlohmann::json& item : value) {
      if (!item.is_string()) return Misfit(field.name);
      base::wire::AppendBytes(&bytes, 1, item.get_ref<const std::string&>());
    }
    return bytes;
  }

  if (!value.is_string()) return Misfit(field.name);
  const auto& text = value.get_ref<const std::string&>();
  if (field.type == schema::Type::kString) return text;
  if (field.type == schema::Type::kBytes) {
    std::optional<std::string> decoded = base::DecodeBase64(text);
    if (!decoded.has_value()) return Misfit(field.name);
    bytes = *std::move(decoded);
  } else if (field.type == schema::Type::kQuantity) {
    base::wire::AppendBytes(&bytes, 1, text);
  } else if (field.type == schema::Type::kIntOrString) {
    base::wire::AppendUint(&bytes, 1, 1);
    base::wire::AppendBytes(&bytes, 3, text);
  } else {
    absl::Time time;
    if (!absl::ParseTime(absl::RFC3339_full, text, &time, nullptr)) return Misfit(field.name);
    const int64_t seconds = absl::ToUnixSeconds(time);
    const int64_t nanos = absl::ToInt64Nanoseconds(time - absl::FromUnixSeconds(seconds));
    base::wire::AppendUint(&bytes, 1, static_cast<uint64_t>(seconds));
    base::wire::AppendUint(&bytes, 2, static_cast<uint64_t>(nanos));
  }
  return bytes;
}

absl::Status EncodeValue(const schema::Field& field, uint32_t number, const nlohmann::json& value,
                         std::string* out) {
  if (field.type == schema::Type::kBool) {
    if (!value.is_boolean()) return Misfit(field.name);
    base::wire::AppendUint(out, number, value.get<bool>() ? 1 : 0);
  } else if (field.type == schema::Type::kInt32 || field.type == schema::Type::kInt64) {
    if (!value.is_number_integer()) return Misfit(field.name);
    base::wire::AppendUint(out, number, value.get<uint64_t>());
  } else if (field.type == schema::Type::kDouble) {
    if (!value.is_number()) return Misfit(field.name);
    base::wire::AppendTag(out, number, base::wire::Type::kFixed64);
    const auto bits = std::bit_cast<uint64_t>(value.get<double>());
    for (int i = 0; i < 8; ++i) out->push_back(static_cast<char>(bits >> (8 * i)));
  } else {
    ASSIGN_OR_RETURN(const std::string payload, EncodePayload(field, value));
    base::wire::AppendBytes(out, number, payload);
  }
  return absl::OkStatus();
}

absl::Status EncodeField(const schema::Field& field, const nlohmann::json& value,
                         std::string* out) {
  if (field.shape == schema::Shape::kList) {
    if (!value.is_array()) return Misfit(field.name);
    for (const nlohmann::json& item : value) {
      RETURN_IF_ERROR(EncodeValue(field, field.number, item, out));
    }
  } else if (field.shape == schema::Shape::kMap) {
    if (!value.is_object()) return Misfit(field.name);
    for (auto item = value.begin(); item != value.end(); ++item) {
      std::string entry;
      base::wire::AppendBytes(&entry, 1, item.key());
      RETURN_IF_ERROR(EncodeValue(field, 2, item.value(), &entry));
      base::wire::AppendBytes(out, field.number, entry);
    }
  } else {
    return EncodeValue(field, field.number, value, out);
  }
  return absl::OkStatus();
}

absl::Status EncodeFields(const schema::Message& message, const nlohmann::json& json,
                          std::string* out) {
  if (!json.is_object()) return Misfit(message.name);
  for (const schema::Field& field : message.fields) {
    const nlohmann::json& value = field.inlined() ? json : At(json, field.name);
    if (!value.is_null()) RETURN_IF_ERROR(EncodeField(field, value, out));
  }

  const nlohmann::json& unknown = At(json, kUnknownMember);
  if (const auto own = unknown.find(message.name); own != unknown.end()) {
    if (!own->is_string()) return Misfit(kUnknownMember);
    const std::optional<std::string> bytes = base::DecodeBase64(own->get<std::string>());
    if (!bytes.has_value()) return Misfit(kUnknownMember);
    *out += *bytes;
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::string> EncodeProtobuf(const nlohmann::json& json) {
  const std::string api_version = TextAt(json, "apiVersion");
  const std::string kind = TextAt(json, "kind");
  const schema::Message* message = schema::FindKind(api_version, kind);
  ASSIGN_OR_RETURN(const std::string object,
                   EncodeMessage(message != nullptr ? *message : schema::AnyKind(), json));

  std::string type;
  base::wire::AppendBytes(&type, 1, api_version);
  base::wire::AppendBytes(&type, 2, kind);
  std::string body(kProtobufMagic);
  base::wire::AppendBytes(&body, 1, type);
  base::wire::AppendBytes(&body, 2, object);
  return body;
}

}  // namespace kube
