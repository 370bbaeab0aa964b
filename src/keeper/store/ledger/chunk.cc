// Chunks and heads of a log as bytes.
#include <fmt/format.h>

#include <array>
#include <iterator>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/decisions.h"
#include "ledger/json.h"
#include "ledger/log.h"
#include "ledger/signed.h"

namespace ledger {
namespace {

using nlohmann::json;

constexpr int kFirstChunkStatement = 1;
constexpr int kChunkStatement = 3;

// What is signed of a chunk: the chain makes the last digest stand for all records before it, and
// the folder keeps a chunk from being shown as another log's.
std::string ChunkStatement(int version, const Place& place, const SeqRange& range,
                           std::string_view last_sha256) {
  return fmt::format("engram-keeper log chunk {}\n{}\n{} {}\n{}\n", version, place.Folder(),
                     range.first, range.last, last_sha256);
}

absl::Status CheckChunkSignature(std::string_view line, const Place& place, const SeqRange& range,
                                 const base::Digest& last,
                                 const std::vector<vault::VerifyingKey>& trusted) {
  const auto check = [&](int version) {
    return CheckSignature(line, ChunkStatement(version, place, range, base::DigestToHex(last)),
                          trusted);
  };
  const absl::Status checked = check(kChunkStatement);
  return absl::IsDataLoss(checked) ? check(kFirstChunkStatement) : checked;
}

std::string HeadStatement(const Place& place, std::string_view line) {
  return fmt::format("engram-keeper log head 1\n{}\n{}\n", place.Folder(), line);
}

}  // namespace

std::string Place::Folder() const { return cluster + '/' + timeline.Name() + '/' + writer; }

std::optional<Place> Place::OfName(std::string_view name) {
  std::array<std::string_view, 3> parts;
  for (std::string_view& part : parts) {
    const size_t slash = name.find('/');
    if (slash == std::string_view::npos) return std::nullopt;
    part = name.substr(0, slash);
    name.remove_prefix(slash + 1);
  }
  const auto timeline = catalog::Timeline::Parse(std::string(parts[1]));
  if (!timeline.has_value() || parts[0].empty() || parts[2].size() != 16) return std::nullopt;
  return Place{
      .cluster = std::string(parts[0]), .timeline = *timeline, .writer = std::string(parts[2])};
}

std::string EncodeChunk(const Place& place, uint64_t first_seq, uint64_t last_seq,
                        std::string_view lines, const std::string& last_sha256,
                        const vault::SigningKey& key) {
  // A keeper of format 2 ignores the `format` of a record. Its checkpoints would cover records that
  // it has not understood, and it would then delete them. It leaves alone what it cannot verify.
  const bool of_this_format = lines.find(fmt::format(R"("format":{},)", kFormat)) != lines.npos;
  const int version = of_this_format ? kChunkStatement : kFirstChunkStatement;
  return std::string(lines) +
         SignatureLine(key, ChunkStatement(version, place, {first_seq, last_seq}, last_sha256));
}

std::string EncodeDecisions(const Place& place, const SeqRange& range, std::string_view lines,
                            const std::string& last_sha256, const vault::SigningKey& key) {
  return std::string(lines) +
         SignatureLine(key, ChunkStatement(kFirstChunkStatement, place, range, last_sha256));
}

const base::Digest* KnownLines::Find(uint64_t seq) const {
  auto run = runs_.upper_bound(seq);
  if (run == runs_.begin()) return nullptr;
  --run;
  return seq - run->first < run->second.size() ? &run->second[seq - run->first] : nullptr;
}

bool KnownLines::Contains(uint64_t seq, const base::Digest& digest) const {
  const base::Digest* const first = Find(seq);
  return first != nullptr && (*first == digest || forked_.contains(digest));
}

void KnownLines::Add(uint64_t seq, const base::Digest& digest) {
  if (Find(seq) != nullptr) {
    forked_.insert(digest);
  } else if (Find(seq - 1) != nullptr) {
    std::prev(runs_.upper_bound(seq - 1))->second.push_back(digest);
  } else {
    runs_[seq].push_back(digest);
  }
}

uint64_t KnownLines::last() const {
  return runs_.empty() ? 0 : runs_.rbegin()->first + runs_.rbegin()->second.size() - 1;
}

namespace {

// How a record that is not known contradicts those that are; empty: it does not.
std::string ConflictOf(const Record& record, const KnownLines& known) {
  if (known.Find(record.seq) != nullptr) {
    return fmt::format("it differs from the chunks that hold the same records: in record {}",
                       record.seq);
  }
  base::Digest previous{};
  const bool follows =
      base::ParseDigest(record.previous, &previous) && known.Contains(record.seq - 1, previous);
  if (follows || known.Find(record.seq - 1) == nullptr) return "";
  return fmt::format("record {} does not follow the one before it: the log forked", record.seq);
}

}  // namespace

absl::StatusOr<Chunk> DecodeChunk(const Place& place, std::string_view bytes, const SeqRange& range,
                                  const KnownLines& known,
                                  const std::vector<vault::VerifyingKey>& trusted) {
  Chunk chunk;
  LineDecoder decoder(place.Folder());
  base::Digest last{};  // of the line before
  for (uint64_t seq = range.first;; ++seq) {
    const std::optional<std::string_view> line = TakeLine(&bytes);
    if (!line.has_value()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "cut off after record {}", seq - 1);
    }
    if (bytes.empty()) {  // the last one signs those before
      if (seq == range.first) return absl::DataLossError("it holds no records");
      RETURN_IF_ERROR(CheckChunkSignature(*line, place, {range.first, seq - 1}, last, trusted));
      if (seq - 1 == range.last) return chunk;
      return base::MakeStatus(absl::StatusCode::kDataLoss, "it ends with record {}", seq - 1);
    }

    const base::Digest digest = base::Sha256({line->data(), line->size() + 1});
    const base::Digest before = std::exchange(last, digest);
    const bool is_known = known.Contains(seq, digest);
    // Only the lines after a new one tie it to the signature, so from there on all are decoded.
    if (is_known && chunk.records.empty()) continue;
    absl::StatusOr<Record> record = decoder.Decode(*line);
    if (!record.ok()) return base::Annotate(record.status(), fmt::format("at record {}", seq));
    if (record->seq != seq) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "record {} stands where {} should",
                              record->seq, seq);
    }
    if ((seq > range.first || seq == 1) && record->previous != base::DigestToHex(before)) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "record {} does not follow the one before it: that was edited, "
                              "removed or exchanged",
                              seq);
    }
    if (is_known) continue;
    if (chunk.records.empty()) chunk.conflict = ConflictOf(*record, known);
    chunk.records.push_back(*std::move(record));
    chunk.digests.push_back(digest);
  }
}

std::optional<base::Digest> SignedLastLine(const Place& place, std::string_view bytes,
                                           const SeqRange& range,
                                           const std::vector<vault::VerifyingKey>& trusted) {
  std::string_view record, signature;
  while (const std::optional<std::string_view> line = TakeLine(&bytes)) {
    record = std::exchange(signature, *line);
  }
  if (record.empty()) return std::nullopt;
  const base::Digest digest = base::Sha256({record.data(), record.size() + 1});
  if (!CheckChunkSignature(signature, place, range, digest, trusted).ok()) return std::nullopt;
  return digest;
}

std::optional<vault::VerifyingKey> KeyNamedByHead(std::string_view bytes) {
  std::string text;
  const absl::Status read = ReadJsonLine(bytes.substr(0, bytes.find('\n')),
                                         [&](Fields& in) { text = in.Text("public_key"); });
  if (!read.ok()) return std::nullopt;
  const auto key = vault::VerifyingKey::Parse(text);
  return key.ok() ? std::optional(*key) : std::nullopt;
}

std::string EncodeHead(const Place& place, const Head& head, const vault::SigningKey& key) {
  json line = {{"seq", head.seq},
               {"number", head.number},
               {"sha256", head.sha256},
               {"at", base::Rfc3339(head.at)},
               {"chunks", json::array()},
               {"public_key", key.verifying_key().ToString()},
               {"watched_revision", head.watched.revision},
               {"watched_at", base::Rfc3339(head.watched.at)}};
  if (head.watched.rights != 0) {
    line["rights"] = head.watched.rights;
    line["rights_since"] = base::Rfc3339(head.watched.rights_since);
  }
  for (const SeqRange& chunk : head.chunks) {
    line["chunks"].push_back(json::array({chunk.first, chunk.last}));
  }
  const std::string text = line.dump();
  return text + "\n" + SignatureLine(key, HeadStatement(place, text));
}

absl::StatusOr<Head> DecodeHead(const Place& place, std::string_view bytes,
                                const std::vector<vault::VerifyingKey>& trusted) {
  const std::optional<std::string_view> line = TakeLine(&bytes);
  const std::optional<std::string_view> signature =
      line.has_value() ? TakeLine(&bytes) : std::nullopt;
  if (!signature.has_value() || !bytes.empty()) {
    return absl::DataLossError("the head is malformed or cut off");
  }
  // What is signed is what is parsed: nothing is trusted before.
  RETURN_IF_ERROR(CheckSignature(*signature, HeadStatement(place, *line), trusted));
  Head head;
  const absl::Status read = ReadJsonLine(*line, [&](Fields& in) {
    head.seq = in.Count("seq");
    head.number = in.Count("number", false);
    head.sha256 = in.Text("sha256");
    head.at = in.Moment("at");
    head.watched = {.revision = in.Revision("watched_revision"), .at = in.Moment("watched_at")};
    head.watched.rights = in.Count("rights", false);
    if (head.watched.rights != 0) head.watched.rights_since = in.Moment("rights_since");
    for (const auto& [first, last] : in.PairsOfCounts("chunks")) {
      if (first < 1 || last < first) in.Fault("a chunk's records are in no order");
      head.chunks.push_back({.first = first, .last = last});
    }
  });
  if (!read.ok() || head.sha256.size() != 64 || head.chunks.size() > kHeadChunksMax) {
    return absl::DataLossError("the head is malformed");
  }
  return head;
}

}  // namespace ledger
