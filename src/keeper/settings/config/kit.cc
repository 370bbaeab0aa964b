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
constexpr std::string_view kKitAdvice = R"(# Recovery kit for the backups of cluster "{0}"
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

absl::Status ReadKitField(std::string_view comment, Kit* kit) {
  const size_t colon = comment.find(':');
  const std::string_view key =
      colon == std::string_view::npos ? "" : vault::Trimmed(comment.substr(0, colon));
  const std::string value = PercentDecoded(vault::Trimmed(comment.substr(colon + 1)));
  if (HoldsPrivateKey(value)) {
    return absl::InvalidArgumentError("a private key must be on a line of its own, without #");
  }
  if (value.find('\0') != std::string::npos) {
    return absl::InvalidArgumentError("it has a NUL byte");
  }
  if (key == "cluster") {
    if (!kit->cluster.empty() || !IsName(value)) {
      return absl::InvalidArgumentError("expected the name of one cluster");
    }
    kit->cluster = value;
  } else if (key == "store") {
    kit->stores.push_back({.location = value});
    return CheckPortable(kit->stores.back());
  } else if (key == "store-option") {
    if (kit->stores.empty()) return absl::InvalidArgumentError("expected it below a store");
    kit->stores.back().options.push_back(value);
    return CheckPortable(kit->stores.back());
  } else if (key == "signer") {
    const std::optional<std::string> signer = SignerText(value);
    if (!signer.has_value()) return absl::InvalidArgumentError("the signer is cut or mistyped");
    kit->signers.push_back(*signer);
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
      return ReadKitField(comment, &kit_);
    }
    return absl::OkStatus();
  }

  absl::StatusOr<Kit> Finish() {
    for (const auto& [lacks, what] :
         {std::pair(place_ == Place::kBefore, "BEGIN line"),
          std::pair(place_ == Place::kInside, "END line"),
          std::pair(kit_.cluster.empty(), "cluster"), std::pair(kit_.stores.empty(), "store"),
          std::pair(kit_.signers.empty(), "signer"),
          std::pair(needs_identity_ && kit_.identities.empty(), "identity")}) {
      if (!lacks) continue;
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "not a whole recovery kit: it has no {}; copy all of the kit again, "
                              "with its line breaks",
                              what);
    }
    if (kit_.stores.size() <= kKitStoresMax) return std::move(kit_);
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "a recovery kit may name at most {} stores", kKitStoresMax);
  }

 private:
  enum class Place { kBefore, kInside, kAfter };
  Place place_ = Place::kBefore;
  bool needs_identity_ = true;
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

vault::Secret KitText(const Kit& kit) {
  const bool has_key = !kit.identities.empty();
  std::string text =
      fmt::format(kKitAdvice, kit.cluster,
                  has_key ? "Whoever has it and a store can read every Secret of the cluster."
                          : "Keep your recovery identity with it: this kit has no private key.",
                  has_key ? "" : " --identity recovery-identity");
  text += fmt::format("# {}\n{}", kKitBegin, KitLine("cluster", kit.cluster));
  for (const StoreLocation& store : kit.stores) {
    text += KitLine("store", store.location);
    for (const std::string& option : store.options) text += KitLine("store-option", option);
  }
  for (const std::string& signer : kit.signers) text += KitLine("signer", signer);
  if (!has_key) text += KitLine("identity", "kept elsewhere");
  // A string that grows would leave the keys behind.
  text.reserve(text.size() + 128 * (kit.identities.size() + 1));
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
