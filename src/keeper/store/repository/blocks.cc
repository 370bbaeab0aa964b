#include "repository/blocks.h"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "events/segment.h"
#include "ledger/copies.h"
#include "vault/seal.h"
#include "vault/split.h"
#include "vault/stream.h"

namespace repository {
namespace {

using VisitSegment = absl::FunctionRef<absl::Status(std::string_view stored, std::string& plain)>;

absl::Status ForEachSegmentOf(const catalog::Object& block, std::string_view bytes,
                              std::span<const vault::Identity> identities, VisitSegment visit) {
  const bool encrypted = !block.recipients.empty();
  ASSIGN_OR_RETURN(const auto pieces, vault::SplitSealed(bytes, encrypted));
  if (pieces.size() != block.segments) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "it has {} segments and should have {}",
                            pieces.size(), block.segments);
  }

  uint64_t plain_left = block.plain_bytes;
  for (const std::string_view piece : pieces) {
    vault::StringSource source(piece);
    const vault::OpeningOptions options{.encrypted = encrypted, .plain_bytes_max = plain_left};
    ASSIGN_OR_RETURN(const auto opening, vault::OpeningSource::Open(options, identities, source));
    std::string plain;
    vault::StringSink sink(&plain, plain_left);
    RETURN_IF_ERROR(vault::Copy(*opening, sink).status());
    plain_left -= plain.size();
    RETURN_IF_ERROR(visit(piece, plain));
  }
  return absl::OkStatus();
}

absl::Status SkipRevision(const events::RevisionView&) { return absl::OkStatus(); }

}  // namespace

absl::StatusOr<std::string> ReadBlock(stores::Store& store, const catalog::Object& block,
                                      const catalog::Extent& extent,
                                      const stores::Deadline& deadline) {
  std::string bytes;
  vault::StringSink sink(&bytes, block.stored_bytes);
  RETURN_IF_ERROR(ledger::ReadExtent(store, block, extent, sink, deadline));
  return bytes;
}

absl::StatusOr<std::string> JoinBlock(const catalog::Object& block, std::string_view bytes,
                                      std::span<const vault::Identity> identities) {
  std::string only;
  std::optional<events::SegmentWriter> joined;
  std::vector<events::LeaseGrant> leases;
  const auto add = [&](const events::RevisionView& revision) {
    if (revision.revision != joined->next_revision()) {
      return absl::DataLossError("its segments do not follow each other");
    }
    joined->Add(revision);
    return absl::OkStatus();
  };
  const auto visit = [&](std::string_view, std::string& plain) -> absl::Status {
    if (block.segments == 1) {
      only = std::move(plain);
      return absl::OkStatus();
    }
    if (!joined.has_value()) {
      ASSIGN_OR_RETURN(events::SegmentFacts first, events::ReadSegment(plain, SkipRevision));
      joined.emplace(std::move(first.header));
    }
    ASSIGN_OR_RETURN(const events::SegmentFacts facts, events::ReadSegment(plain, add));
    leases.insert(leases.end(), facts.leases.begin(), facts.leases.end());
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(ForEachSegmentOf(block, bytes, identities, visit));
  if (joined.has_value()) return joined->Finish(leases);
  return only;
}

absl::StatusOr<std::vector<catalog::Object>> ScanBlock(
    const catalog::Object& block, std::string_view bytes,
    std::span<const vault::Identity> identities) {
  std::vector<catalog::Object> segments;
  const auto visit = [&](std::string_view stored, std::string& plain) -> absl::Status {
    catalog::Object segment{
        .kind = catalog::Kind::kSegment,
        .timeline = block.timeline,
        .writer = block.writer,
        .plain_bytes = plain.size(),
        .stored_bytes = stored.size(),
        .plain_sha256 = base::DigestToHex(base::Sha256(plain)),
        .stored_sha256 = base::DigestToHex(base::Sha256(stored)),
        .recipients = block.recipients,
        .container_offset =
            block.container_offset + static_cast<uint64_t>(stored.data() - bytes.data())};
    const auto count = [&](const events::RevisionView& revision) {
      segment.last_revision = revision.revision;
      segment.last_seen = {revision.seen_from, revision.seen_to};
      segment.state = revision.state;
      segment.events += revision.events.size();
      if (segment.first_revision == 0) {
        segment.first_revision = revision.revision;
        segment.first_seen = segment.last_seen;
      }
      return absl::OkStatus();
    };
    ASSIGN_OR_RETURN(const events::SegmentFacts facts, events::ReadSegment(plain, count));
    segment.run = facts.header.run;
    segment.state_before = segments.empty() ? block.state_before : segments.back().state;
    segment.rights = block.rights;

    for (const char byte : facts.header.previous_sha256) {
      segment.previous_sha256 += fmt::format("{:02x}", static_cast<uint8_t>(byte));
    }
    segment.name = fmt::format("{}/{}/{}/archive/live/{:016x}-{:016x}-{}.seg",
                               block.name.substr(0, block.name.find('/')), block.timeline.Name(),
                               *block.writer, segment.first_revision, segment.last_revision,
                               base::CompactUtc(segment.last_seen.to));
    segments.push_back(std::move(segment));
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(ForEachSegmentOf(block, bytes, identities, visit));
  return segments;
}

}  // namespace repository
