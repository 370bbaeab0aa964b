#include "vault/join_token.h"

#include <fmt/format.h>

#include <cstdint>
#include <optional>
#include <span>
#include <utility>

#include "base/status.h"
#include "vault/crypto.h"
#include "vault/key_text.h"

namespace vault {
namespace {

constexpr size_t kJoinSaltBytes = 16;
constexpr size_t kJoinTokenBytesMax = 4096;

// Each salt gives a key of its own, so the nonce can be zero.
Key JoinKey(std::string_view node_secret, Bytes salt) {
  return HkdfSha256(AsBytes(Trimmed(node_secret)), salt, "engram-keeper join 1");
}

std::span<uint8_t> WritableBytes(std::string& text) {
  return {reinterpret_cast<uint8_t*>(text.data()), text.size()};
}

}  // namespace

Secret JoinSecret(const SharedKeys& keys) {
  return Secret(
      fmt::format("{}\n{}", keys.identity.ToSecret().view(), keys.signing.ToSecret().view()));
}

absl::StatusOr<SharedKeys> ParseJoinSecret(std::string_view text) {
  const absl::StatusOr<Identity> identity = Identity::Parse(TakeLine(&text));
  absl::StatusOr<SigningKey> signing = SigningKey::Parse(text);
  if (!identity.ok() || !signing.ok()) {
    return absl::InvalidArgumentError("not a join secret: copy the file that `init` named");
  }
  return SharedKeys{*identity, *std::move(signing)};
}

std::string SealJoinToken(const SharedKeys& keys, std::string_view node_secret,
                          base::Random& random) {
  const Secret plain = JoinSecret(keys);
  std::string sealed(kJoinSaltBytes + plain.view().size() + kTagBytes, '\0');
  const std::span<uint8_t> out = WritableBytes(sealed);
  FillRandom(random, out.first(kJoinSaltBytes));
  SealChaCha(JoinKey(node_secret, out.first(kJoinSaltBytes)), Nonce{}, AsBytes(plain.view()),
             out.data() + kJoinSaltBytes);
  return std::string(kJoinTokenPrefix) + ToBase64(out);
}

absl::StatusOr<SharedKeys> OpenJoinToken(std::string_view token, std::string_view node_secret) {
  const std::optional<std::string> sealed =
      token.starts_with(kJoinTokenPrefix) && token.size() <= kJoinTokenBytesMax
          ? FromBase64(token.substr(kJoinTokenPrefix.size()))
          : std::nullopt;
  if (!sealed.has_value() || sealed->size() <= kJoinSaltBytes + kTagBytes) {
    return absl::InvalidArgumentError("the token is incomplete: copy the whole command again");
  }
  const Bytes bytes = AsBytes(*sealed);
  std::string opened(bytes.size() - kJoinSaltBytes - kTagBytes, '\0');
  const bool authentic = OpenChaCha(JoinKey(node_secret, bytes.first(kJoinSaltBytes)), Nonce{},
                                    bytes.subspan(kJoinSaltBytes), WritableBytes(opened).data());
  const Secret plain(std::move(opened));
  if (!authentic) {
    return absl::PermissionDeniedError("the token is incomplete, or is another cluster's");
  }
  return ParseJoinSecret(plain.view());
}

}  // namespace vault
