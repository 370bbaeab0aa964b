// The formats behind Decode. Internal to this folder; pure functions, thread-safe.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "kube/object.h"

namespace kube {

inline constexpr std::string_view kProtobufMagic{"k8s\0", 4};
inline constexpr std::string_view kCborMagic = "\xd9\xd9\xf7";

// `envelope` follows kProtobufMagic.
absl::StatusOr<Object> DecodeProtobuf(std::string_view envelope, const DecodeOptions& options);

// JSON, or CBOR with its magic. `depth` levels of kNestingMax are used up already.
absl::StatusOr<nlohmann::json> DecodeDocument(std::string_view bytes, int depth);
// Kubernetes writes strings and map keys as CBOR byte strings, which nlohmann-json refuses.
absl::StatusOr<nlohmann::json> DecodeCbor(std::string_view bytes, int depth);

// Rewrites a CustomResourceDefinition of v1beta1 as v1. Other objects stay as they are.
void UpgradeCrd(nlohmann::json& object);

absl::Status TooDeep();
// Bytes that are not UTF-8 become U+FFFD, as in Go's JSON.
std::string ValidUtf8(std::string_view bytes);

}  // namespace kube
