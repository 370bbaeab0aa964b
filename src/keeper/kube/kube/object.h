// Turns a value that kube-apiserver stored into the JSON that it would serve. Pure functions,
// thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace kube {

inline constexpr size_t kValueBytesMax = size_t{16} << 20;
inline constexpr int kNestingMax = 200;
// See DecodeOptions::keep_unknown.
inline constexpr const char* kUnknownMember = "$unknownFields";

struct DecodeOptions {
  // Only apiVersion, kind and metadata without managedFields: far cheaper for protobuf.
  bool metadata_only = false;
  // Keeps protobuf fields that the schema table lacks, for EncodeProtobuf: each JSON object that
  // had some gets their bytes, in base64, as kUnknownMember. Not for display.
  bool keep_unknown = false;
};

struct Object {
  nlohmann::json json;  // an object in which apiVersion and kind are strings
  // False: protobuf of a kind or version that the schema table lacks. `json` has its metadata only.
  bool known_kind = true;
  // Protobuf fields that the schema table lacks and `json` does not show: "spec.containers[0].#31".
  std::vector<std::string> unknown_fields;
};

// Decodes protobuf, JSON or CBOR, compressed or not. Errors never quote the value. InvalidArgument:
// it is no Kubernetes object, or exceeds a limit above. DataLoss: it is truncated or malformed.
// FailedPrecondition: it is encrypted (see Decrypter).
absl::StatusOr<Object> Decode(std::string_view plain, const DecodeOptions& options = {});

// One line about what `object` does not show; empty if it is complete.
std::string Omissions(const Object& object);

// The request body of type application/vnd.kubernetes.protobuf for what Decode returned, edited or
// not. InvalidArgument if `json` does not fit the schema.
absl::StatusOr<std::string> EncodeProtobuf(const nlohmann::json& json);

// The member at a path such as "spec.template.spec"; null where there is none. Never throws.
const nlohmann::json& At(const nlohmann::json& json, std::string_view path);
// The same for a string; empty where there is none.
std::string TextAt(const nlohmann::json& json, std::string_view path);
// The same for an array; an empty one where there is none.
const nlohmann::json& ListAt(const nlohmann::json& json, std::string_view path);
// Removes the member at a path, if there is one.
void EraseAt(nlohmann::json& json, std::string_view path);

}  // namespace kube
