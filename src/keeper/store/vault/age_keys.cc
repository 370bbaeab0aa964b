#include "vault/age_keys.h"

#include <utility>

#include "base/status.h"
#include "vault/bech32.h"
#include "vault/key_text.h"

namespace vault {
namespace {

constexpr std::string_view kRecipientPrefix = "age";
constexpr std::string_view kIdentityPrefix = "AGE-SECRET-KEY-";
constexpr size_t kQuotedBytesMax = 80;

// A line of a kind of key that age can use and we cannot.
bool IsForeignKey(std::string_view line) {
  return line.starts_with("AGE-PLUGIN-") || line.starts_with("AGE-SECRET-KEY-PQ-") ||
         line.starts_with("ssh-") || line.starts_with("ecdsa-") || line.starts_with("sk-");
}

}  // namespace

absl::StatusOr<Recipient> Recipient::Parse(std::string_view text) {
  if (text.starts_with(kIdentityPrefix)) {
    return absl::InvalidArgumentError("a secret key stands where a recipient (age1...) belongs");
  }
  Point point;
  const absl::Status status = DecodeBech32(kRecipientPrefix, text, point);
  if (!status.ok()) {
    return base::Annotate(status, fmt::format("recipient \"{}\"", text.substr(0, kQuotedBytesMax)));
  }
  return Recipient(point);
}

std::string Recipient::ToString() const { return EncodeBech32(kRecipientPrefix, point_); }

Identity Identity::Generate(base::Random& random) {
  Key key;
  FillRandom(random, key.span());
  return Identity(key);
}

absl::StatusOr<Identity> Identity::Parse(std::string_view text) {
  Key key;
  const absl::Status status = DecodeBech32(kIdentityPrefix, text, key.span());
  if (!status.ok()) return base::Annotate(status, "identity");
  return Identity(key);
}

Secret Identity::ToSecret() const { return Secret(EncodeBech32(kIdentityPrefix, key_.span())); }

absl::StatusOr<std::vector<Identity>> ParseIdentities(std::string_view file) {
  const Secret utf8 = AsUtf8(file);
  std::string_view text = utf8.view();
  if (text.starts_with("age-encryption.org/") || text.starts_with("-----BEGIN AGE")) {
    return absl::InvalidArgumentError(
        "the identity file is itself encrypted: decrypt it with age first, or give a command that "
        "does");
  }
  std::vector<Identity> identities;
  bool foreign = false;
  bool in_pem = false;
  for (size_t number = 1; !text.empty(); ++number) {
    const std::string_view line = Unquoted(TakeLine(&text));
    if (line.empty() || line.starts_with('#')) continue;
    if (line.starts_with("-----")) in_pem = line.starts_with("-----BEGIN");
    // A block that lacks its end does not hide an identity behind it.
    if (line.starts_with("-----") || IsForeignKey(line) ||
        (in_pem && !line.starts_with(kIdentityPrefix))) {
      foreign = true;
      continue;
    }
    // age-keygen prints this beside the key, and a redirection may catch it.
    if (line.starts_with("Public key: age1")) continue;
    absl::StatusOr<Identity> identity = Identity::Parse(line);
    if (!identity.ok()) return base::Annotate(identity.status(), fmt::format("line {}", number));
    identities.push_back(*std::move(identity));
  }
  if (identities.empty()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "no identity (AGE-SECRET-KEY-1...) in the identity file{}",
                            foreign ? "; SSH, plugin and post-quantum keys cannot be used" : "");
  }
  return identities;
}

}  // namespace vault
