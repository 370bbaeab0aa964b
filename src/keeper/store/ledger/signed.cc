#include "ledger/signed.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/json.h"
#include "ledger/log.h"
#include "ledger/names.h"
#include "vault/crypto.h"

namespace ledger {
namespace {

using nlohmann::json;

// The first magic number of zstd's skippable frames. Their length follows, little-endian too.
constexpr std::string_view kSkippableMagic = "\x50\x2a\x4d\x18";
constexpr size_t kSkippableHeaderBytes = 8;
constexpr int kPackedLevel = 3;
constexpr size_t kUnpackPieceBytes = size_t{64} << 10;
constexpr uint64_t kUnpackedBytesMax = uint64_t{16} << 30;

constexpr int kFirstStatement = 2;

// A keeper of format 2 ignores the `format` of a manifest, and would prune its object without
// knowing its pins or its history. It leaves alone what it cannot verify.
int StatementVersionOf(std::string_view kind) {
  return kind == "manifest" || kind == "index" ? 3 : kFirstStatement;
}

std::string StatementOf(std::string_view kind, int version, std::string_view name,
                        std::string_view line) {
  return fmt::format("engram-keeper {} {}\n{}\n{}\n", kind, version, name, line);
}

absl::StatusOr<ClaimedSignature> ParseSignatureLine(std::string_view line) {
  ClaimedSignature claimed;
  std::optional<std::string> bytes;
  const absl::Status read = ReadJsonLine(line, [&](Fields& in) {
    claimed.key_id = in.Text("signed_by");
    bytes = vault::FromBase64(in.View("signature"));
  });
  if (!read.ok() || claimed.key_id.empty() || !bytes.has_value() ||
      bytes->size() != claimed.signature.size()) {
    return absl::DataLossError("the signature is missing or malformed");
  }
  std::copy(bytes->begin(), bytes->end(), claimed.signature.begin());
  return claimed;
}

// Requires the magic number and the length.
size_t EnvelopeBytes(std::string_view packed) {
  size_t length = 0;
  for (size_t i = kSkippableHeaderBytes; i-- > kSkippableMagic.size();) {
    length = length << 8 | static_cast<uint8_t>(packed[i]);
  }
  return length;
}

}  // namespace

std::optional<ClaimedSignature> SignatureOf(std::string_view bytes) {
  if (bytes.starts_with(kSkippableMagic) && bytes.size() >= kSkippableHeaderBytes)
    bytes = bytes.substr(kSkippableHeaderBytes, EnvelopeBytes(bytes));
  std::string_view last;
  while (const std::optional<std::string_view> line = TakeLine(&bytes)) last = *line;
  const absl::StatusOr<ClaimedSignature> claimed = ParseSignatureLine(last);
  return claimed.ok() ? std::optional(*claimed) : std::nullopt;
}

std::string SignatureLine(const vault::SigningKey& key, std::string_view statement) {
  const vault::Signature signature = key.Sign(statement);
  const json line = {{"signed_by", key.verifying_key().Id()},
                     {"signature", vault::ToBase64(signature)}};
  return line.dump() + "\n";
}

absl::Status CheckSignature(std::string_view line, std::string_view statement,
                            const std::vector<vault::VerifyingKey>& trusted) {
  ASSIGN_OR_RETURN(const ClaimedSignature claimed, ParseSignatureLine(line));
  const std::string& by = claimed.key_id;
  bool known = false;
  for (const vault::VerifyingKey& key : trusted) {
    if (key.Id() != by) continue;
    known = true;
    absl::Status verified = key.Verify(statement, claimed.signature);
    if (!absl::IsDataLoss(verified)) return verified;
  }
  if (!known) {
    return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                            "signed by key {}, which is not among the trusted ones",
                            json(by).dump(-1, ' ', true, json::error_handler_t::replace));
  }
  return base::MakeStatus(absl::StatusCode::kDataLoss, "the signature of key {} does not fit", by);
}

std::optional<std::string_view> TakeLine(std::string_view* bytes) {
  const size_t end = bytes->find('\n');
  if (end == std::string_view::npos) return std::nullopt;
  const std::string_view line = bytes->substr(0, end);
  bytes->remove_prefix(end + 1);
  return line;
}

std::string SignJson(std::string_view kind, std::string_view name, json value,
                     const vault::SigningKey& key) {
  value["format"] = kFormat;
  value["public_key"] = key.verifying_key().ToString();
  const std::string line = JsonLine(value);
  return line + "\n" + SignatureLine(key, StatementOf(kind, StatementVersionOf(kind), name, line));
}

absl::StatusOr<std::string_view> SignedLine(std::string_view kind, std::string_view name,
                                            std::string_view bytes, const Trusted& trusted) {
  const std::optional<std::string_view> line = TakeLine(&bytes);
  const std::optional<std::string_view> signature = TakeLine(&bytes);
  if (!line.has_value() || !signature.has_value() || !bytes.empty()) {
    return absl::DataLossError("it is malformed or cut off");
  }
  absl::Status checked = absl::DataLossError("");
  for (int version = StatementVersionOf(kind);
       version >= kFirstStatement && absl::IsDataLoss(checked); --version) {
    checked = CheckSignature(*signature, StatementOf(kind, version, name, *line), trusted);
  }
  RETURN_IF_ERROR(checked);
  return *line;
}

std::optional<vault::VerifyingKey> KeyNamedBy(std::string_view bytes) {
  if (bytes.starts_with(kSkippableMagic) && bytes.size() > kSkippableHeaderBytes) {
    bytes.remove_prefix(kSkippableHeaderBytes);
  }
  return KeyNamedByHead(bytes);
}

PackedWriter::PackedWriter()
    : to_frame_(&frame_, kPackedBytesMax), zstd_(kPackedLevel, to_frame_) {}

void PackedWriter::Add(const json& line) {
  const std::string text = JsonLine(line) + "\n";
  if (text.size() > kRecordBytesMax) failure_.Update(absl::OutOfRangeError("a line is too long"));
  if (failure_.ok()) failure_ = zstd_.Write(text);
}

absl::StatusOr<std::string> PackedWriter::Finish(std::string_view kind, std::string_view name,
                                                 const vault::SigningKey& key) {
  RETURN_IF_ERROR(failure_);
  RETURN_IF_ERROR(zstd_.Finish());
  const std::string envelope =
      SignJson(kind, name, {{"sha256", base::DigestToHex(base::Sha256(frame_))}}, key);
  std::string bytes(kSkippableMagic);
  for (int shift = 0; shift < 32; shift += 8) bytes += static_cast<char>(envelope.size() >> shift);
  bytes += envelope;
  bytes += frame_;
  if (bytes.size() > kPackedBytesMax) return absl::OutOfRangeError("it is too large");
  return bytes;
}

absl::StatusOr<std::string_view> CheckPacked(std::string_view kind, std::string_view name,
                                             std::string_view bytes, const Trusted& trusted) {
  if (!bytes.starts_with(kSkippableMagic) || bytes.size() < kSkippableHeaderBytes) {
    return absl::DataLossError("it is malformed or cut off");
  }
  const size_t length = EnvelopeBytes(bytes);
  bytes.remove_prefix(kSkippableHeaderBytes);
  if (length > bytes.size()) return absl::DataLossError("it is malformed or cut off");
  ASSIGN_OR_RETURN(const std::string_view line,
                   SignedLine(kind, name, bytes.substr(0, length), trusted));

  std::string stated;
  RETURN_IF_ERROR(ReadJsonLine(line, [&](Fields& in) { stated = in.Sha256("sha256"); }));
  const std::string_view frame = bytes.substr(length);
  if (base::DigestToHex(base::Sha256(frame)) == stated) return frame;
  return absl::DataLossError("its content is not what was signed");
}

absl::Status ReadPacked(std::string_view frame, absl::FunctionRef<void(Fields&)> read) {
  vault::StringSource packed(frame);
  vault::ZstdSource plain(kUnpackedBytesMax, packed);
  simdjson::dom::parser parser;
  std::string text;  // begins with a line
  while (true) {
    const size_t had = text.size();
    if (had > kRecordBytesMax) return absl::DataLossError("a line is too long");
    text.resize(had + kUnpackPieceBytes);
    ASSIGN_OR_RETURN(const size_t n, plain.Read(text.data() + had, kUnpackPieceBytes));
    if (n == 0) return had == 0 ? absl::OkStatus() : absl::DataLossError("it is cut off");
    text.resize(had + n);

    std::string_view left = text;
    while (const std::optional<std::string_view> line = TakeLine(&left)) {
      RETURN_IF_ERROR(ReadJsonLine(parser, *line, read));
    }
    text.erase(0, text.size() - left.size());
  }
}

}  // namespace ledger
