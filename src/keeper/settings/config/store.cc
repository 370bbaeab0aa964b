#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <span>

#include "config/addresses.h"
#include "config/kubeadm.h"
#include "config/sections.h"
#include "config/units.h"

namespace config {
namespace {

constexpr std::string_view kS3Keys[] = {"endpoint",
                                        "bucket",
                                        "prefix",
                                        "region",
                                        "addressing",
                                        "checksum",
                                        "credentials_file",
                                        "credentials_env",
                                        "credentials_command",
                                        "credentials_source",
                                        "profile",
                                        "prune_credentials_file",
                                        "ca_file",
                                        "server_side_encryption",
                                        "kms_key_id"};
constexpr std::string_view kFileKeys[] = {"path", "mount_point"};

bool AllOf(std::string_view text, std::string_view others) {
  return std::all_of(text.begin(), text.end(), [&](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ||
           others.find(c) != std::string_view::npos;
  });
}

bool IsPort(std::string_view text) {
  uint32_t port = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), port);
  return error == std::errc() && end == text.data() + text.size() && port > 0 && port < 65536;
}

// Why `endpoint` is no "http[s]://HOST[:PORT]"; empty: it is.
std::string EndpointFault(std::string_view endpoint) {
  std::string_view rest = endpoint;
  if (rest.starts_with("https://")) {
    rest.remove_prefix(8);
  } else if (rest.starts_with("http://")) {
    rest.remove_prefix(7);
  } else {
    return "expected https://HOST or https://HOST:PORT";
  }
  // Not repeated: it may hold a password.
  if (rest.find('@') != std::string_view::npos)
    return "contains a user name; credentials have their own settings";
  if (rest.find('/') != std::string_view::npos) {
    return "has a path: the bucket and the prefix have their own settings";
  }
  std::string_view host = rest;
  if (rest.starts_with('[')) {
    const size_t close = rest.find(']');
    if (close == std::string_view::npos) return fmt::format("`{}` has no ]", endpoint);
    host = rest.substr(1, close - 1);
    rest.remove_prefix(close + 1);
    if (!AllOf(host, "ABCDEF:.")) return fmt::format("`{}` has no valid IPv6 address", endpoint);
  } else {
    host = rest.substr(0, rest.find(':'));
    rest.remove_prefix(host.size());
    if (!AllOf(host, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-._")) {
      return fmt::format("`{}` has an invalid character in its host name", endpoint);
    }
  }
  if (host.empty()) return fmt::format("`{}` names no host", endpoint);
  if (!rest.empty() && (rest.front() != ':' || !IsPort(rest.substr(1)))) {
    return fmt::format("`{}` has an invalid port", endpoint);
  }
  return "";
}

bool IsBucket(std::string_view name) {
  return name.size() >= 3 && name.size() <= 255 && AllOf(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-._:") &&
         name.front() != '-' && name.front() != '.' && name.back() != '-' && name.back() != '.';
}

bool IsPrefix(std::string_view prefix) {
  for (std::string_view rest = prefix;;) {
    const size_t slash = rest.find('/');
    const std::string_view part = rest.substr(0, slash);
    if (part.empty() || part == "." || part == "..") return false;
    if (slash == std::string_view::npos) return true;
    rest.remove_prefix(slash + 1);
  }
}

void ReadCredentials(Fields* fields, Store* store) {
  fields->SecretOf("credentials", &store->credentials);
  fields->Text("profile", &store->profile);
  fields->Path("prune_credentials_file", &store->prune_credentials_file);
  std::string source;
  if (!fields->Word("credentials_source", &source)) return;
  std::replace(source.begin(), source.end(), '_', '-');
  for (const Store::Role role :
       {Store::Role::kWebIdentity, Store::Role::kContainer, Store::Role::kInstance}) {
    if (source == RoleName(role)) store->role = role;
  }
  if (store->role == Store::Role::kNone) {
    fields->Fault(
        "credentials_source",
        fmt::format("`{}` is not one of web-identity, container, instance; leave it out for "
                    "the AWS variables and profiles",
                    source));
  } else if (store->credentials.given() || !store->profile.empty()) {
    fields->Fault("credentials_source", "give a role or other credentials, not both");
  }
}

void ReadServerSideEncryption(Fields* fields, Store* store) {
  std::string& method = store->server_side_encryption;
  if (fields->Word("server_side_encryption", &method)) {
    if (method == "aes256") {
      method = "AES256";
    } else if (method != "aws:kms" && method != "aws:kms:dsse") {
      fields->Fault("server_side_encryption",
                    fmt::format("`{}` is not one of AES256, aws:kms, aws:kms:dsse", method));
    }
  }
  if (fields->Text("kms_key_id", &store->kms_key_id) && !method.starts_with("aws:kms")) {
    fields->Fault("kms_key_id", "needs server_side_encryption: aws:kms");
  }
}

void ReadS3(Fields* fields, Store* store) {
  if (fields->RequiredText("endpoint", "https://HOST of the service", &store->endpoint)) {
    store->endpoint = WithScheme(store->endpoint, "https");
    if (const std::string fault = EndpointFault(store->endpoint); !fault.empty()) {
      fields->Fault("endpoint", fault);
    } else if (store->endpoint.starts_with("http://")) {
      fields->faults().Warn(fields->LineOf("endpoint"),
                            fmt::format("store `{}` is accessed without TLS", store->name));
    }
  }
  if (fields->RequiredText("bucket", "the name of the bucket", &store->bucket) &&
      !IsBucket(store->bucket)) {
    fields->Fault(
        "bucket",
        fmt::format("`{}` is not a valid bucket name: use 3 to 255 letters, digits, -, _, : and .",
                    store->bucket));
  }
  fields->Text("prefix", &store->prefix);
  store->prefix = WithoutOuterSlashes(store->prefix);
  if (!store->prefix.empty() && !IsPrefix(store->prefix)) {
    fields->Fault("prefix", fmt::format("`{}`: write names with single slashes between them, such "
                                        "as backups/prod",
                                        store->prefix));
  }
  store->region = "us-east-1";
  fields->Text("region", &store->region);
  std::string addressing = "path";
  fields->Word("addressing", &addressing);
  store->virtual_hosted = addressing == "virtual-hosted" || addressing == "virtual";
  if (!store->virtual_hosted && addressing != "path") {
    fields->Fault("addressing", fmt::format("`{}` is neither path nor virtual-hosted", addressing));
  }
  if (store->virtual_hosted && store->bucket != LowerCase(store->bucket)) {
    fields->Fault("addressing", "a host name has no capitals, so this bucket needs `path`");
  }
  std::string checksum = "sha256";
  fields->Word("checksum", &checksum);
  store->md5_checksums = checksum == "md5";
  if (!store->md5_checksums && checksum != "sha256") {
    fields->Fault("checksum", fmt::format("`{}` is neither sha256 nor md5", checksum));
  }
  ReadCredentials(fields, store);
  ReadServerSideEncryption(fields, store);
  fields->Path("ca_file", &store->ca_file);
}

void ReadMountPoint(Fields* fields, Store* store) {
  if (!fields->Path("mount_point", &store->mount_point)) return;
  store->mount_point = "/" + WithoutOuterSlashes(store->mount_point);
  if (store->mount_point == "/" || !IsInside(store->path, store->mount_point))
    fields->Fault("mount_point", "must be `path` or a folder above it, other than /");
}

// Asks for the keys of the other kind of store, which explains them better than "unknown key".
void RefuseKeys(Fields* fields, std::span<const std::string_view> keys, std::string_view type) {
  for (const std::string_view key : keys) {
    if (fields->Has(key))
      fields->Fault(key, fmt::format("a store of type {} has no such key", type));
  }
}

}  // namespace

const char* RoleName(Store::Role role) {
  switch (role) {
    case Store::Role::kWebIdentity:
      return "web-identity";
    case Store::Role::kContainer:
      return "container";
    case Store::Role::kInstance:
      return "instance";
    case Store::Role::kNone:
      break;
  }
  return "";
}

bool IsName(std::string_view name) {
  return !name.empty() && name.size() <= 63 && name.front() != '.' && name.front() != '-' &&
         AllOf(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-_.");
}

Store ReadStore(Fields* fields) {
  Store store;
  if (fields->RequiredText("name", "the name that clusters refer to", &store.name) &&
      !IsName(store.name)) {
    fields->Fault(
        "name", fmt::format("`{}`: letters, digits, - _ and . are allowed, up to 63", store.name));
  }
  fields->Rate("bandwidth", &store.bandwidth);
  std::string type;
  if (!fields->RequiredText("type", "file or s3", &type)) {
    for (const std::string_view key : kS3Keys) fields->Get(key);
    for (const std::string_view key : kFileKeys) fields->Get(key);
    return store;
  }
  type = LowerCase(type);
  if (type == "s3") {
    store.type = Store::Type::kS3;
    ReadS3(fields, &store);
    RefuseKeys(fields, kFileKeys, type);
  } else {
    if (type != "file") fields->Fault("type", fmt::format("`{}` is neither file nor s3", type));
    if (!fields->Has("path") && type == "file") {
      fields->Fault("path", "is missing: the directory to write to");
    }
    fields->Path("path", &store.path);
    ReadMountPoint(fields, &store);
    RefuseKeys(fields, kS3Keys, type);
  }
  return store;
}

}  // namespace config
