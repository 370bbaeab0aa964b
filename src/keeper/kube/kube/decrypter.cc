#include "kube/decrypter.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <mutex>
#include <utility>

#include "base/status.h"
#include "base/wire.h"
#include "bundle/contents.h"
#include "client/client.h"
#include "kube/ciphers.h"
#include "kube/codecs.h"
#include "kube/compression.h"
#include "proto/kms.pb.h"
#include "text/encryption_prefix.h"
#include "text/escape.h"
#include "yaml/yaml.h"

namespace kube {
namespace {

constexpr std::string_view kEncryptedLead = "k8s:enc:";
constexpr base::Duration kKmsCallTimeout = std::chrono::seconds(10);
// How long a plugin that did not respond is left alone.
constexpr auto kKmsRetryAfter = std::chrono::seconds(30);
constexpr client::Unary<v2::DecryptRequest, v2::DecryptResponse> kKmsDecrypt{
    "/v2.KeyManagementService/Decrypt"};

// "k8s:enc:<provider>:<version>:<name>:"
struct ValuePrefix {
  std::string_view provider;
  std::string_view version;
  std::string_view name;
};

absl::StatusOr<ValuePrefix> ParseValuePrefix(std::string_view value) {
  std::string_view rest = text::EncryptionPrefixOf(value);
  if (rest.empty()) return absl::DataLossError("the encrypted value is truncated");
  rest.remove_prefix(kEncryptedLead.size());
  ValuePrefix prefix;
  for (std::string_view* part : {&prefix.provider, &prefix.version}) {
    *part = rest.substr(0, rest.find(':'));
    rest.remove_prefix(part->size() + 1);
  }
  prefix.name = rest.substr(0, rest.size() - 1);
  return prefix;
}

// A value of KMS v2: the message EncryptedObject.
struct KmsEnvelope {
  std::string_view data;
  v2::DecryptRequest request;  // for its key or seed
  bool seeded = false;
};

absl::StatusOr<KmsEnvelope> ParseKmsEnvelope(std::string_view bytes) {
  KmsEnvelope envelope;
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1) envelope.data = reader.bytes();
    if (reader.field() == 2) envelope.request.set_key_id(ValidUtf8(reader.bytes()));
    if (reader.field() == 3) envelope.request.set_ciphertext(std::string(reader.bytes()));
    if (reader.field() == 5) envelope.seeded = reader.varint() == 1;
    if (reader.field() != 4) continue;
    std::string_view annotation[2];
    for (base::wire::Reader entry(reader.bytes()); entry.Next();) {
      if (entry.field() == 1 || entry.field() == 2) annotation[entry.field() - 1] = entry.bytes();
    }
    (*envelope.request.mutable_annotations())[ValidUtf8(annotation[0])] =
        std::string(annotation[1]);
  }
  if (!reader.ok() || envelope.data.empty() || envelope.request.ciphertext().empty()) {
    return absl::DataLossError("the encrypted value is truncated or malformed");
  }
  return envelope;
}

absl::StatusOr<std::string> CallKms(const std::string& endpoint, v2::DecryptRequest request) {
  request.set_uid("engram-keeper");
  ASSIGN_OR_RETURN(const auto plugin, client::Client::Open({.endpoints = {endpoint}}));
  ASSIGN_OR_RETURN(
      const v2::DecryptResponse response,
      plugin->Call(kKmsDecrypt, request, {.timeout = kKmsCallTimeout, .fail_fast = true}));
  return response.plaintext();
}

bool LooksLikeObject(std::string_view plain) {
  return plain.starts_with(kProtobufMagic) || plain.starts_with("{\"") ||
         plain.starts_with(kCborMagic) || IsCompressed(plain);
}

// The API server names the type of a StatefulSet's claim templates, which protobuf does not store.
void NameClaimTemplates(nlohmann::json& object) {
  if (At(object, "kind") != "StatefulSet" || At(object, "apiVersion") != "apps/v1" ||
      ListAt(object, "spec.volumeClaimTemplates").empty()) {
    return;
  }
  for (nlohmann::json& claim : object["spec"]["volumeClaimTemplates"]) {
    if (claim.is_object()) claim.update({{"apiVersion", "v1"}, {"kind", "PersistentVolumeClaim"}});
  }
}

absl::Status ConfigFault(int line, std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "line {}: {}", line, what);
}

}  // namespace

struct Decrypter::KmsCache {
  struct Outage {
    std::chrono::steady_clock::time_point since;
    absl::Status status;
  };

  absl::StatusOr<std::string> Unwrap(const std::string& endpoint,
                                     const v2::DecryptRequest& request) {
    const std::lock_guard lock(mutex);
    const auto known = keys.find(request.ciphertext());
    if (known != keys.end()) return known->second;
    const auto outage = outages.find(endpoint);
    if (outage != outages.end() &&
        std::chrono::steady_clock::now() < outage->second.since + kKmsRetryAfter) {
      return outage->second.status;
    }

    const absl::StatusOr<std::string> key = CallKms(endpoint, request);
    if (key.ok()) return keys[request.ciphertext()] = *key;
    const std::string why = text::Escape(client::ErrorText(key.status()));
    if (!absl::IsUnavailable(key.status()) && !absl::IsDeadlineExceeded(key.status())) {
      return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                              "the KMS plugin at {} refuses to decrypt with key {}: {}",
                              text::Escape(endpoint), text::Escape(request.key_id()), why);
    }
    absl::Status status =
        base::MakeStatus(absl::StatusCode::kUnavailable,
                         "the KMS plugin at {} does not respond ({}): start it on this host",
                         text::Escape(endpoint), why);
    outages[endpoint] = {.since = std::chrono::steady_clock::now(), .status = status};
    return status;
  }

  std::mutex mutex;                         // guards the rest
  std::map<std::string, std::string> keys;  // by their encrypted form
  std::map<std::string, Outage> outages;    // by endpoint
};

bool IsEncrypted(std::string_view value) { return value.starts_with(kEncryptedLead); }

Decrypter::Decrypter() : kms_(std::make_unique<KmsCache>()) {}
Decrypter::Decrypter(Decrypter&&) noexcept = default;
Decrypter& Decrypter::operator=(Decrypter&&) noexcept = default;
Decrypter::~Decrypter() = default;

absl::Status Decrypter::AddConfig(std::string_view text) {
  const auto documents = yaml::Parse(text);
  if (!documents.ok()) {
    return absl::InvalidArgumentError(fmt::format("line {}", base::Message(documents.status())));
  }
  bool found = false;
  for (const yaml::Value& document : *documents) {
    if (!document.TextOf("kind").starts_with("EncryptionConfig")) continue;
    found = true;
    RETURN_IF_ERROR(AddDocument(document));
  }
  return found ? absl::OkStatus() : absl::InvalidArgumentError("not an EncryptionConfiguration");
}

absl::Status Decrypter::AddBundle(std::string_view tar) {
  ASSIGN_OR_RETURN(const bundle::Contents contents, bundle::Contents::Read(tar));
  for (const bundle::Document& document : bundle::EncryptionConfigsOf(contents)) {
    RETURN_IF_ERROR(base::Annotate(AddDocument(document.value), document.path));
  }
  return absl::OkStatus();
}

absl::Status Decrypter::AddDocument(const yaml::Value& document) {
  const yaml::Value* resources = document.Find("resources");
  if (resources == nullptr) return ConfigFault(document.line, "`resources` is missing");
  for (const yaml::Value& resource : resources->items) {
    const yaml::Value* providers = resource.Find("providers");
    if (providers == nullptr) return ConfigFault(resource.line, "`providers` is missing");
    for (const yaml::Value& provider : providers->items) {
      for (size_t i = 0; i < provider.keys.size(); ++i) {
        RETURN_IF_ERROR(AddProvider(provider.keys[i], provider.items[i]));
      }
    }
  }
  return absl::OkStatus();
}

absl::Status Decrypter::AddProvider(const std::string& provider, const yaml::Value& settings) {
  const auto add = [&](std::string_view version, std::string_view name, const std::string& key) {
    auto& keys = keys_[fmt::format("{}{}:{}:{}:", kEncryptedLead, provider, version, name)];
    if (std::count(keys.begin(), keys.end(), key) == 0) keys.push_back(key);
  };
  if (provider == "kms" && settings.TextOf("apiVersion") == "v2") {
    const std::string endpoint(settings.TextOf("endpoint"));
    if (!endpoint.starts_with("unix://")) {
      return ConfigFault(settings.line, "the endpoint of a KMS plugin must begin with unix://");
    }
    add("v2", settings.TextOf("name"), endpoint);
  }
  const yaml::Value* keys = settings.Find("keys");
  if (keys == nullptr) return absl::OkStatus();
  for (const yaml::Value& key : keys->items) {
    const std::string secret = bundle::FromBase64(key.TextOf("secret")).value_or("");
    if (secret.size() != 16 && secret.size() != 24 && secret.size() != 32) {
      return ConfigFault(key.line, "`secret` must be 16, 24 or 32 bytes in base64");
    }
    add("v1", key.TextOf("name"), secret);
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string> Decrypter::DecryptEnvelope(const std::string& endpoint,
                                                       std::string_view etcd_key,
                                                       std::string_view envelope) const {
  ASSIGN_OR_RETURN(const KmsEnvelope parts, ParseKmsEnvelope(envelope));
  ASSIGN_OR_RETURN(const std::string key, kms_->Unwrap(endpoint, parts.request));
  const Sealed sealed{.data = parts.data, .etcd_key = etcd_key};
  auto plain = parts.seeded ? OpenSeededAesGcm(key, sealed) : OpenAesGcm(key, sealed);
  if (!plain.has_value()) {
    return absl::DataLossError("the value does not decrypt with the key from the KMS plugin");
  }
  return *std::move(plain);
}

absl::StatusOr<std::string> Decrypter::Decrypt(std::string_view etcd_key,
                                               std::string_view value) const {
  if (!IsEncrypted(value)) return std::string(value);
  ASSIGN_OR_RETURN(const ValuePrefix prefix, ParseValuePrefix(value));
  const bool kms = prefix.provider == "kms" && prefix.version == "v2";
  const auto open = prefix.provider == "aescbc"      ? OpenAesCbc
                    : prefix.provider == "aesgcm"    ? OpenAesGcm
                    : prefix.provider == "secretbox" ? OpenSecretbox
                                                     : nullptr;
  if (!kms && open == nullptr) {
    return base::MakeStatus(absl::StatusCode::kUnimplemented,
                            "encrypted with {} {}, which is not supported",
                            text::Escape(prefix.provider), text::Escape(prefix.version));
  }

  const std::string key_name = text::Escape(fmt::format(
      "{} \"{}\"", kms ? "KMS provider" : std::string(prefix.provider) + " key", prefix.name));
  absl::Status failure = base::MakeStatus(
      absl::StatusCode::kPermissionDenied,
      "encrypted with {}, which no encryption configuration has: give --encryption-config FILE",
      key_name);
  // A key's name may hold colons, so the configured prefixes decide where the data begins.
  for (const auto& [configured, keys] : keys_) {
    if (!value.starts_with(configured)) continue;
    const std::string_view data = value.substr(configured.size());
    for (const std::string& key : keys) {
      if (kms) {
        absl::StatusOr<std::string> plain = DecryptEnvelope(key, etcd_key, data);
        if (plain.ok()) return plain;
        failure = plain.status();
        continue;
      }
      std::optional<std::string> plain = open(key, {.data = data, .etcd_key = etcd_key});
      if (plain.has_value() && (open != OpenAesCbc || LooksLikeObject(*plain))) {
        return *std::move(plain);
      }
      failure = base::MakeStatus(
          absl::StatusCode::kPermissionDenied,
          "does not decrypt with {}: the key is wrong or the value is damaged", key_name);
    }
  }
  return failure;
}

absl::StatusOr<Object> Decrypter::Read(std::string_view etcd_key, std::string_view value,
                                       int64_t mod_revision, const DecodeOptions& options) const {
  std::string decrypted;
  if (IsEncrypted(value)) {
    ASSIGN_OR_RETURN(decrypted, Decrypt(etcd_key, value));
    value = decrypted;
  }
  ASSIGN_OR_RETURN(Object object, Decode(value, options));
  object.json["metadata"]["resourceVersion"] = std::to_string(mod_revision);
  NameClaimTemplates(object.json);
  return object;
}

}  // namespace kube
