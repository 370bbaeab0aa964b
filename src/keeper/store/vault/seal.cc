#include "vault/seal.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace vault {
namespace {

absl::Status Compare(std::string_view which, const std::optional<base::Digest>& expected,
                     const std::optional<base::Digest>& actual) {
  CHECK(actual.has_value());
  if (!expected.has_value() || *expected == *actual) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "sha256 of the {} bytes is {} where {} was recorded", which,
                          base::DigestToHex(*actual), base::DigestToHex(*expected));
}

// Gives back what was read off a source, and then the rest.
class RewoundSource final : public Source {
 public:
  RewoundSource(std::string start, Source& rest) : start_(std::move(start)), rest_(rest) {}
  absl::StatusOr<size_t> Read(char* out, size_t n) override {
    if (start_.empty()) return rest_.Read(out, n);
    const size_t got = start_.copy(out, n);
    start_.erase(0, got);
    return got;
  }

 private:
  std::string start_;
  Source& rest_;
};

}  // namespace

SealOptions ForSnapshot(SealOptions options, unsigned threads) {
  CHECK_OP(threads, >, 0U);
  options.compression_level = kLevelMin;
  options.threads = threads;
  return options;
}

absl::StatusOr<std::unique_ptr<SealingSink>> SealingSink::Open(const SealOptions& options,
                                                               base::Random& random, Sink& next) {
  if (options.compression_level < kLevelMin || options.compression_level > kLevelMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "compression level {} is not within {} and {}",
                            options.compression_level, kLevelMin, kLevelMax);
  }
  std::unique_ptr<SealingSink> sink(new SealingSink(next));
  Sink* behind = &sink->stored_;
  if (!options.recipients.empty()) {
    ASSIGN_OR_RETURN(sink->age_, AgeSink::Open(options.recipients, random, *behind));
    behind = sink->age_.get();
  }
  if (options.threads > 0) {
    sink->zstd_ =
        std::make_unique<ZstdFramesSink>(options.compression_level, options.threads, *behind);
  } else {
    sink->zstd_ = std::make_unique<ZstdSink>(options.compression_level, *behind);
  }
  for (const Recipient& recipient : options.recipients) {
    sink->sealed_.recipients.push_back(recipient.ToString());
  }
  return sink;
}

absl::Status SealingSink::Write(std::string_view data) {
  plain_.Update(data);
  return zstd_->Write(data);
}

absl::Status SealingSink::Finish() {
  RETURN_IF_ERROR(zstd_->Finish());
  const base::TrailingDigest::Result plain = plain_.Finish();
  sealed_.plain_bytes = plain_.bytes();
  sealed_.plain_sha256 = plain.whole;
  sealed_.ends_with_its_digest = plain.matches;
  sealed_.stored_bytes = stored_.bytes();
  sealed_.stored_sha256 = stored_.digest();
  finished_ = true;
  return absl::OkStatus();
}

const Sealed& SealingSink::sealed() const {
  CHECK(finished_);
  return sealed_;
}

absl::StatusOr<std::unique_ptr<OpeningSource>> OpeningSource::Open(
    const OpeningOptions& options, std::span<const Identity> identities, Source& from) {
  std::unique_ptr<OpeningSource> source(new OpeningSource(options, from));
  if (options.encrypted) {
    ASSIGN_OR_RETURN(source->age_, AgeSource::Open(identities, source->stored_));
  }
  return source;
}

absl::StatusOr<size_t> OpeningSource::Read(char* out, size_t n) {
  ASSIGN_OR_RETURN(const std::string_view bytes, Next(out, n));
  if (bytes.data() != out) bytes.copy(out, n);
  return bytes.size();
}

absl::Status OpeningSource::CopyTo(Sink& to) {
  const size_t room_bytes = std::clamp<uint64_t>(options_.plain_bytes_max, 1, kFrameBytes);
  const auto room = std::make_unique_for_overwrite<char[]>(room_bytes);
  while (true) {
    ASSIGN_OR_RETURN(const std::string_view bytes, Next(room.get(), room_bytes));
    if (bytes.empty()) return absl::OkStatus();
    RETURN_IF_ERROR(to.Write(bytes));
  }
}

absl::Status OpeningSource::ChooseUnpacker() {
  Source& packed = age_ != nullptr ? static_cast<Source&>(*age_) : stored_;
  std::string start(kFrameHeaderBytesMax, '\0');
  ASSIGN_OR_RETURN(const size_t got, ReadFully(packed, start.data(), start.size()));
  start.resize(got);
  packed_ = std::make_unique<RewoundSource>(start, packed);
  if (BeginsRowOfFrames(start)) {
    frames_.emplace(options_.plain_bytes_max, *packed_);
  } else {
    zstd_.emplace(options_.plain_bytes_max, *packed_);
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string_view> OpeningSource::Unpack(char* room, size_t n) {
  if (packed_ == nullptr) RETURN_IF_ERROR(ChooseUnpacker());
  if (frames_.has_value()) return frames_->Next(n);
  ASSIGN_OR_RETURN(const size_t got, zstd_->Read(room, n));
  return std::string_view(room, got);
}

absl::StatusOr<std::string_view> OpeningSource::Next(char* room, size_t n) {
  RETURN_IF_ERROR(failure_);
  absl::StatusOr<std::string_view> bytes = Unpack(room, n);
  failure_ = bytes.ok() && bytes->empty() ? CheckDigests() : bytes.status();
  RETURN_IF_ERROR(failure_);
  if (options_.plain_sha256.has_value()) plain_.Update(*bytes);
  plain_bytes_ += bytes->size();
  return bytes;
}

absl::Status OpeningSource::CheckDigests() const {
  RETURN_IF_ERROR(Compare("stored", options_.stored_sha256, stored_.digest()));
  return Compare("plain", options_.plain_sha256, plain_.Peek());
}

}  // namespace vault
