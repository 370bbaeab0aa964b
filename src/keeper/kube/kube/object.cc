#include "kube/object.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "base/utf8.h"
#include "kube/codecs.h"
#include "kube/compression.h"
#include "kube/decrypter.h"
#include "text/escape.h"

namespace kube {
namespace {

// Copying and printing JSON recurse, so its depth is checked before it is parsed.
bool NestsDeeperThan(std::string_view json, int levels) {
  int depth = 0;
  bool in_string = false;
  for (size_t i = 0; i < json.size(); ++i) {
    const char c = json[i];
    if (in_string) {
      if (c == '\\') ++i;
      in_string = c != '"';
    } else if (c == '"') {
      in_string = true;
    } else if (c == '{' || c == '[') {
      if (++depth > levels) return true;
    } else if (c == '}' || c == ']') {
      --depth;
    }
  }
  return false;
}

absl::Status NoObject() {
  return absl::InvalidArgumentError("the value is not a Kubernetes object");
}

absl::StatusOr<Object> DecodeByMagic(std::string_view plain, const DecodeOptions& options) {
  if (plain.starts_with(kProtobufMagic)) {
    return DecodeProtobuf(plain.substr(kProtobufMagic.size()), options);
  }
  if (!plain.starts_with('{') && !plain.starts_with(kCborMagic)) return NoObject();
  Object object;
  ASSIGN_OR_RETURN(object.json, DecodeDocument(plain, 0));
  if (options.metadata_only) {
    object.json = {{"apiVersion", At(object.json, "apiVersion")},
                   {"kind", At(object.json, "kind")},
                   {"metadata", At(object.json, "metadata")}};
    EraseAt(object.json, "metadata.managedFields");
  }
  return object;
}

}  // namespace

absl::Status TooDeep() {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "the object is nested more than {} levels deep", kNestingMax);
}

std::string ValidUtf8(std::string_view bytes) {
  if (base::IsUtf8(bytes)) return std::string(bytes);
  std::string valid;
  while (!bytes.empty()) {
    const size_t length = base::Utf8Length(bytes);
    valid += length == 0 ? std::string_view("\xef\xbf\xbd") : bytes.substr(0, length);
    bytes.remove_prefix(std::max<size_t>(length, 1));
  }
  return valid;
}

absl::StatusOr<nlohmann::json> DecodeDocument(std::string_view bytes, int depth) {
  if (bytes.starts_with(kCborMagic)) return DecodeCbor(bytes.substr(kCborMagic.size()), depth);
  if (NestsDeeperThan(bytes, kNestingMax - depth)) return TooDeep();
  nlohmann::json json = nlohmann::json::parse(bytes, nullptr, /*allow_exceptions=*/false);
  if (json.is_discarded())
    return absl::DataLossError("the object's JSON is truncated or malformed");
  return json;
}

absl::StatusOr<Object> Decode(std::string_view plain, const DecodeOptions& options) {
  if (IsEncrypted(plain)) return absl::FailedPreconditionError("the value is encrypted at rest");
  if (plain.size() > kValueBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "the value is larger than {} MiB",
                            kValueBytesMax >> 20);
  }
  std::string decompressed;
  if (IsCompressed(plain)) {
    ASSIGN_OR_RETURN(decompressed, Decompress(plain));
    plain = decompressed;
  }
  ASSIGN_OR_RETURN(Object object, DecodeByMagic(plain, options));
  const nlohmann::json& metadata = At(object.json, "metadata");
  if (TextAt(object.json, "apiVersion").empty() || TextAt(object.json, "kind").empty() ||
      !(metadata.is_object() || metadata.is_null())) {
    return NoObject();
  }
  UpgradeCrd(object.json);
  return object;
}

std::string Omissions(const Object& object) {
  if (!object.known_kind) {
    return text::Escape(
        fmt::format("this release does not know the kind {} of {}: only its metadata is shown",
                    TextAt(object.json, "kind"), TextAt(object.json, "apiVersion")));
  }
  if (object.unknown_fields.empty()) return "";
  constexpr size_t kNamedMax = 5;
  std::string names;
  for (size_t i = 0; i < std::min(kNamedMax, object.unknown_fields.size()); ++i) {
    names += (i == 0 ? "" : ", ") + object.unknown_fields[i];
  }
  if (object.unknown_fields.size() > kNamedMax) {
    names += fmt::format(" and {} more", object.unknown_fields.size() - kNamedMax);
  }
  return "fields that this release does not know are not shown: " + text::Escape(names);
}

const nlohmann::json& At(const nlohmann::json& json, std::string_view path) {
  static const nlohmann::json absent;
  const size_t dot = path.find('.');
  const auto member = json.find(path.substr(0, dot));
  if (member == json.end()) return absent;
  return dot == std::string_view::npos ? *member : At(*member, path.substr(dot + 1));
}

std::string TextAt(const nlohmann::json& json, std::string_view path) {
  const nlohmann::json& value = At(json, path);
  return value.is_string() ? value.get<std::string>() : std::string();
}

const nlohmann::json& ListAt(const nlohmann::json& json, std::string_view path) {
  static const nlohmann::json empty = nlohmann::json::array();
  const nlohmann::json& value = At(json, path);
  return value.is_array() ? value : empty;
}

void EraseAt(nlohmann::json& json, std::string_view path) {
  const size_t dot = path.find('.');
  const auto member = json.find(path.substr(0, dot));
  if (member == json.end()) return;
  if (dot == std::string_view::npos) {
    json.erase(member);
  } else {
    EraseAt(*member, path.substr(dot + 1));
  }
}

}  // namespace kube
