#include "config/kit.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <utility>

#include "base/status.h"
#include "config/keys.h"
#include "config/sections.h"
#include "vault/key_text.h"

namespace config {
namespace {

constexpr std::string_view kKitBegin = "BEGIN ENGRAM RECOVERY KIT";
constexpr std::string_view kKitEnd = "END ENGRAM RECOVERY KIT";
constexpr std::string_view kKitAdvice = R"(# Recovery kit for the backups of {0}
#
# Keep this file outside the cluster, for example in a password manager.
# {1}
# It does not hold the credentials or the private CA of a store.
#
# To use it, save it as recovery-kit on a machine with engram-keeper. Mount
# the store, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Then:
#
#   chmod 600 recovery-kit
#
# See what can be restored:
#   engram-keeper windows --kit recovery-kit
# Write a snapshot file for etcdutl, k3s, RKE2 or Talos:
#   engram-keeper restore --kit recovery-kit{2} --snapshot-file snapshot.db
# Recover the cluster over ssh. It asks before it changes anything. For each
# new machine, add --host MEMBER=NEW-HOST.
#   engram-keeper recover --kit recovery-kit{2}
#
# It also finds the clusters that you add later: then name one of them.
# If a store is in another place now, add --store and that place.
#
)";

// Only printable ASCII survives every editor, and a blank does not at the end of a line.
std::string KitLine(std::string_view key, std::string_view value) {
  std::string line = fmt::format("# {}: ", key);
  for (size_t i = 0; i < value.size(); ++i) {
    const auto byte = static_cast<uint8_t>(value[i]);
    const bool inner_blank = byte == ' ' && i > 0 && i + 1 < value.size() && value[i - 1] != ' ';
    const bool plain = inner_blank || (byte > ' ' && byte < 0x7f && byte != '%');
    line += plain ? std::string(1, value[i]) : fmt::format("%{:02X}", byte);
  }
  return line + "\n";
}

std::string PercentDecoded(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    uint8_t byte = 0;
    const char* const at = &text[i];
    const bool encoded = *at == '%' && i + 2 < text.size() &&
                         std::from_chars(at + 1, at + 3, byte, 16).ptr == at + 3;
    out += encoded ? static_cast<char>(byte) : *at;
    if (encoded) i += 2;
  }
  return out;
}

// What follows the #, with one space for each run of blanks.
std::string CommentOf(std::string_view line) {
  std::string out;
  for (line = vault::Trimmed(line.substr(1)); !line.empty();) {
    const std::string_view rest = vault::Trimmed(line);
    const bool blank = rest.size() < line.size();
    out += blank ? ' ' : line.front();
    line = blank ? rest : line.substr(1);
  }
  return out;
}

// The lines of the only cluster may come before its name.
absl::Status ReadClusterField(std::string_view key, const std::string& value, Kit* kit) {
  if (key == "cluster" && (!IsName(value) || kit->FindCluster(value) != nullptr))
    return absl::InvalidArgumentError("expected the name of a cluster, and each only once");
  if (kit->clusters.empty() || (key == "cluster" && !kit->clusters.back().name.empty()))
    kit->clusters.emplace_back();
  KitCluster& cluster = kit->clusters.back();
  if (key == "cluster") {
    cluster.name = value;
  } else if (key == "store") {
    cluster.stores.push_back({.location = value});
    return CheckPortable(cluster.stores.back());
  } else if (key == "store-option") {
    if (cluster.stores.empty()) return absl::InvalidArgumentError("expected it below a store");
    cluster.stores.back().options.push_back(value);
    return CheckPortable(cluster.stores.back());
  } else if (key == "signer") {
    const std::optional<std::string> signer = SignerText(value);
    if (!signer.has_value()) return absl::InvalidArgumentError("the signer is cut or mistyped");
    cluster.signers.push_back(*signer);
  } else {
    return absl::InvalidArgumentError("expected cluster:, store:, store-option: or signer:");
  }
  return absl::OkStatus();
}

class KitReader {
 public:
  // `line` is trimmed and not empty.
  absl::Status Read(std::string_view line) {
    if (!line.starts_with('#')) {
      const auto identity = vault::Identity::Parse(line);
      if (!identity.ok()) {
        return absl::InvalidArgumentError("expected # or a whole key (AGE-SECRET-KEY-1...)");
      }
      kit_.identities.push_back(*identity);
      return absl::OkStatus();
    }
    const std::string comment = CommentOf(line);
    if (comment == kKitBegin) {
      if (place_ != Place::kBefore) return absl::InvalidArgumentError("a second kit begins");
      place_ = Place::kInside;
    } else if (place_ == Place::kBefore || comment.empty()) {
      return absl::OkStatus();
    } else if (place_ == Place::kAfter) {
      // A store or signer that was added there must not pass for a comment.
      return absl::InvalidArgumentError("text follows the END line");
    } else if (comment == kKitEnd) {
      place_ = Place::kAfter;
    } else if (comment == "identity: kept elsewhere") {
      needs_identity_ = false;
    } else {
      return ReadField(comment);
    }
    return absl::OkStatus();
  }

  absl::StatusOr<Kit> Finish() {
    const auto any = [&](auto lacks) { return std::ranges::any_of(kit_.clusters, lacks); };
    for (const auto& [lacks, what] :
         {std::pair(place_ == Place::kBefore, "BEGIN line"),
          std::pair(place_ == Place::kInside, "END line"),
          std::pair(kit_.clusters.empty() || kit_.clusters.front().name.empty(), "cluster"),
          std::pair(any([](const KitCluster& one) { return one.stores.empty(); }), "store"),
          std::pair(!kit_signer_.empty() && !kit_.signing.has_value(), "signing-key"),
          std::pair(!kit_.signing.has_value() &&
                        any([](const KitCluster& one) { return one.signers.empty(); }),
                    "signer"),
          std::pair(needs_identity_ && kit_.identities.empty(), "identity")}) {
      if (!lacks) continue;
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "not a whole recovery kit: it has no {}; copy all of the kit again, "
                              "with its line breaks",
                              what);
    }
    if (!any([](const KitCluster& one) { return one.stores.size() > kKitStoresMax; }))
      return std::move(kit_);
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "a recovery kit may name at most {} stores for a cluster",
                            kKitStoresMax);
  }

 private:
  absl::Status ReadField(std::string_view comment) {
    const size_t colon = comment.find(':');
    const std::string_view key =
        colon == std::string_view::npos ? "" : vault::Trimmed(comment.substr(0, colon));
    const std::string_view written = vault::Trimmed(comment.substr(colon + 1));
    if (key == "signing-key") return ReadSigningKey(written);
    const std::string value = PercentDecoded(written);
    if (HoldsPrivateKey(value)) {
      return absl::InvalidArgumentError("a private key must be on a line of its own, without #");
    }
    if (value.find('\0') != std::string::npos) {
      return absl::InvalidArgumentError("it has a NUL byte");
    }
    if (key == "replaces") {
      kit_.replaces = value;
    } else if (key == "kit-signer" && kit_signer_.empty()) {
      kit_signer_ = SignerText(value).value_or("");
      if (kit_signer_.empty()) return absl::InvalidArgumentError("the key is cut or mistyped");
    } else {
      return ReadClusterField(key, value, &kit_);
    }
    return absl::OkStatus();
  }

  // The secret has no checksum of its own: the public line above it serves as one.
  absl::Status ReadSigningKey(std::string_view secret_line) {
    const vault::Secret file(fmt::format("{}\n{}\n", kit_signer_, secret_line));
    const auto key = vault::SigningKey::Parse(file.view());
    if (!key.ok() || kit_.signing.has_value())
      return absl::InvalidArgumentError("expected the one key that fits the kit-signer above");
    kit_.signing = *key;
    return absl::OkStatus();
  }

  enum class Place { kBefore, kInside, kAfter };
  Place place_ = Place::kBefore;
  bool needs_identity_ = true;
  std::string kit_signer_;
  Kit kit_;
};

}  // namespace

StoreLocation PortableLocation(const Store& store) {
  if (store.type == Store::Type::kFile) return {.location = store.path};
  StoreLocation where{.location = "s3://" + store.bucket +
                                  (store.prefix.empty() ? "" : "/" + store.prefix)};
  const auto add = [&](std::string_view key, std::string_view value) {
    if (!value.empty()) where.options.push_back(fmt::format("{}={}", key, value));
  };
  add("endpoint", store.endpoint);
  add("region", store.region);
  add("addressing", store.virtual_hosted ? "virtual-hosted" : "");
  add("server_side_encryption", store.server_side_encryption);
  add("checksum", store.md5_checksums ? "md5" : "");
  add("kms_key_id", store.kms_key_id);
  return where;
}

absl::Status CheckPortable(const StoreLocation& where) {
  if (!where.location.starts_with('/') && !where.location.starts_with("s3://")) {
    return absl::InvalidArgumentError("expected an absolute path or s3://BUCKET/PREFIX");
  }
  constexpr std::string_view kOptions[] = {
      "endpoint=", "region=", "addressing=", "checksum=", "server_side_encryption=", "kms_key_id="};
  for (const std::string_view option : where.options) {
    if (std::ranges::count(kOptions, option.substr(0, option.find('=') + 1)) > 0) continue;
    return absl::InvalidArgumentError(
        fmt::format("expected one of {} below a store", fmt::join(kOptions, " ")));
  }
  return absl::OkStatus();
}

const KitCluster* Kit::FindCluster(std::string_view name) const {
  const auto found = std::ranges::find(clusters, name, &KitCluster::name);
  return found == clusters.end() ? nullptr : &*found;
}

std::string Kit::Signer() const {
  return signing.has_value() ? signing->verifying_key().ToString() : "";
}

vault::Secret KitText(const Kit& kit) {
  const bool has_key = !kit.identities.empty();
  const bool is_one = kit.clusters.size() == 1;
  std::string powers = has_key ? "Whoever has it and a store can read every Secret in the backups."
                               : "Keep your recovery identity with it: this kit cannot decrypt.";
  if (kit.signing.has_value())
    powers += "\n# Whoever has it and can write to a store can forge backups.";
  std::string text = fmt::format(
      kKitAdvice,
      is_one ? fmt::format("cluster \"{}\"", kit.clusters.front().name) : "its clusters", powers,
      std::string(is_one ? "" : " CLUSTER") + (has_key ? "" : " --identity recovery-identity"));
  text += fmt::format("# {}\n", kKitBegin);
  for (const KitCluster& cluster : kit.clusters) {
    text += KitLine("cluster", cluster.name);
    for (const StoreLocation& store : cluster.stores) {
      text += KitLine("store", store.location);
      for (const std::string& option : store.options) text += KitLine("store-option", option);
    }
    for (const std::string& signer : cluster.signers) text += KitLine("signer", signer);
  }
  if (!kit.replaces.empty()) text += KitLine("replaces", kit.replaces);
  if (!has_key) text += KitLine("identity", "kept elsewhere");
  // A string that grows would leave the keys behind.
  text.reserve(text.size() + 128 * (kit.identities.size() + 3));
  if (kit.signing.has_value()) {
    text += KitLine("kit-signer", kit.Signer());
    const vault::Secret file = kit.signing->ToSecret();
    text.append("# signing-key: ").append(file.view().substr(file.view().find('\n') + 1));
  }
  for (const vault::Identity& identity : kit.identities) {
    text.append(identity.ToSecret().view()).push_back('\n');
  }
  text += fmt::format("# {}\n", kKitEnd);
  return vault::Secret(std::move(text));
}

absl::StatusOr<Kit> ParseKit(std::string_view file) {
  const vault::Secret utf8 = vault::AsUtf8(file);
  std::string_view text = utf8.view();
  KitReader reader;
  for (size_t number = 1; !text.empty(); ++number) {
    const std::string_view line = vault::Unquoted(vault::TakeLine(&text));
    const absl::Status read = line.empty() ? absl::OkStatus() : reader.Read(line);
    if (read.ok()) continue;
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "line {}: {}; correct it, or copy all of the kit again", number,
                            base::Message(read));
  }
  return reader.Finish();
}

}  // namespace config
