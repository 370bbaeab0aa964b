// The two signed forms of store format 2, and the signature line that they share with the log. The
// signature covers the object's kind and name, so neither can be shown as another. For this layer's
// own use; pure.
//
//   signed line    one line of JSON, then a signature line
//   packed lines   a skippable zstd frame with a signed line that has the digest of the rest, then
//                  one zstd frame of JSON lines
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "vault/signing.h"
#include "vault/stream.h"
#include "vault/zstd.h"

namespace ledger {

class Fields;
using Trusted = std::vector<vault::VerifyingKey>;

// Takes the next line off `bytes`, without its newline; nothing when there is no whole one.
std::optional<std::string_view> TakeLine(std::string_view* bytes);

std::string SignatureLine(const vault::SigningKey& key, std::string_view statement);
// PermissionDenied when the signer is not trusted, else DataLoss. The same holds below.
absl::Status CheckSignature(std::string_view line, std::string_view statement,
                            const Trusted& trusted);

// Adds `format` and `public_key` to `value`.
std::string SignJson(std::string_view kind, std::string_view name, nlohmann::json value,
                     const vault::SigningKey& key);
// The line, within `bytes`.
absl::StatusOr<std::string_view> SignedLine(std::string_view kind, std::string_view name,
                                            std::string_view bytes, const Trusted& trusted);
// The key that either form claims to be signed with, unchecked.
std::optional<vault::VerifyingKey> KeyNamedBy(std::string_view bytes);

struct ClaimedSignature {
  std::string key_id;
  vault::Signature signature{};
};
// That of any signed object, also of a chunk or a head; unchecked.
std::optional<ClaimedSignature> SignatureOf(std::string_view bytes);

class PackedWriter {
 public:
  PackedWriter();
  void Add(const nlohmann::json& line);
  absl::StatusOr<std::string> Finish(std::string_view kind, std::string_view name,
                                     const vault::SigningKey& key);

 private:
  std::string frame_;
  vault::StringSink to_frame_;
  vault::ZstdSink zstd_;
  absl::Status failure_;
};

// The frame of lines, within `bytes`. Nothing is unpacked before it is known to be signed.
absl::StatusOr<std::string_view> CheckPacked(std::string_view kind, std::string_view name,
                                             std::string_view bytes, const Trusted& trusted);
// Calls `read` for each line, until one has a fault.
absl::Status ReadPacked(std::string_view frame, absl::FunctionRef<void(Fields&)> read);

}  // namespace ledger
