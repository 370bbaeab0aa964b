#include "agent/proofs.h"

#include <fmt/format.h>

#include <algorithm>

#include "catalog/suspicion.h"

namespace agent {
namespace {

constexpr std::string_view kArchive = "archive";

bool IsAnotherMember(uint64_t own, uint64_t other) { return other != 0 && other != own; }

std::string MembersDisagree(uint64_t own, uint64_t other) {
  if (!IsAnotherMember(own, other)) return "";
  return fmt::format(
      " (members {:x} and {:x} disagree: compare `etcdctl endpoint hashkv --cluster`)", own, other);
}

// All that a keeper without a state directory can compare, and only if there was no compaction in
// between. Returns whether they differ.
bool CompareEarlierHash(const capture::Full& full, const catalog::Object& previous,
                        catalog::Object* object) {
  if (!full.earlier_hash.has_value() || catalog::IsDistrusted(previous)) return false;
  for (const catalog::Proof& proof : previous.proofs) {
    if (proof.method != catalog::Proof::Method::kHashOfFile || proof.hash == *full.earlier_hash) {
      continue;
    }
    object->suspect = fmt::format("HashKV at revision {} is {:08x}, and {:08x} in {}{}", proof.to,
                                  *full.earlier_hash, proof.hash, previous.name,
                                  MembersDisagree(full.member.member_id, previous.member_id));
    return true;
  }
  return false;
}

bool IsIndependent(const capture::Full& full, const Witness& witness) {
  return full.origin.voters <= 1 || IsAnotherMember(full.member.member_id, witness.member_id);
}

// A later snapshot lacks the rows that were overwritten since; the archive has every put.
bool HasChecksumOf(const capture::Full& full, const Witness& witness, int64_t revision) {
  const capture::RowChecksums& theirs = witness.rows->checksums();
  return theirs.Covers(revision) &&
         (witness.name == kArchive || theirs.through <= full.examination.bounds.revision);
}

// The first revision at which the two differ: in a live row, or anywhere above the compaction.
std::optional<int64_t> FirstDifference(const capture::Full& full, const Witness& witness) {
  const capture::RowDigests& own = full.examination.rows;
  for (const capture::RowChecksums::Row& row : own.checksums().rows) {
    if (HasChecksumOf(full, witness, row.revision) &&
        !std::ranges::binary_search(witness.rows->checksums().rows, row)) {
      return row.revision;
    }
  }
  return own.CompareWith(*witness.rows, full.examination.bounds.compact_revision).first_difference;
}

// Witnesses that agree prove a range of revisions, but only if every live row up to its end was
// compared: a wrong value may be years older than the range.
void AddRowProofs(const capture::Full& full, const SnapshotEvidence& evidence,
                  catalog::Object* object) {
  const capture::RowDigests& own = full.examination.rows;
  std::vector<catalog::Proof> proofs;
  for (const Witness& witness : evidence.witnesses) {
    const auto compared = own.CompareWith(*witness.rows, full.examination.bounds.compact_revision);
    if (compared.to <= compared.from || !IsIndependent(full, witness)) continue;
    proofs.push_back({.method = catalog::Proof::Method::kRows,
                      .from = compared.from,
                      .to = compared.to,
                      .rows = static_cast<uint64_t>(compared.to - compared.from),
                      .against = witness.name,
                      .at = evidence.now});
  }

  const auto was_compared = [&](const capture::RowChecksums::Row& row) {
    const auto has_row = [&](const Witness& witness) {
      return IsIndependent(full, witness) && HasChecksumOf(full, witness, row.revision);
    };
    const auto has_revision = [&](const catalog::Proof& proof) {
      return proof.from < row.revision && row.revision <= proof.to;
    };
    return std::ranges::any_of(evidence.witnesses, has_row) ||
           std::ranges::any_of(proofs, has_revision);
  };
  const auto unchecked = std::ranges::find_if_not(own.checksums().rows, was_compared);
  for (const catalog::Proof& proof : proofs) {
    if (unchecked == own.checksums().rows.end() || unchecked->revision > proof.to) {
      object->proofs.push_back(proof);
    }
  }
}

}  // namespace

bool JudgeSnapshot(const capture::Full& full, const SnapshotEvidence& evidence,
                   catalog::Object* object) {
  const snapshot::HashKv& hash = full.examination.hash;
  object->proofs.push_back({.method = catalog::Proof::Method::kHashOfFile,
                            .to = hash.hash_revision,
                            .compact_revision = std::max(int64_t{0}, hash.compact_revision),
                            .hash = hash.hash,
                            .at = evidence.now});

  if (evidence.previous.has_value() && evidence.previous->last_revision < full.origin.salvaged_at &&
      full.origin.salvaged_at <= object->last_revision) {
    object->suspect = catalog::kSalvaged;
    return false;
  }
  const uint64_t member = full.member.member_id;
  bool disputed = false;
  if (evidence.previous.has_value() && CompareEarlierHash(full, *evidence.previous, object)) {
    disputed = IsAnotherMember(member, evidence.previous->member_id);
  }
  for (const Witness& witness : evidence.witnesses) {
    const std::optional<int64_t> revision = FirstDifference(full, witness);
    if (!revision.has_value()) continue;
    object->suspect = fmt::format("revision {} is not what {} has{}", *revision,
                                  witness.name == kArchive ? "the archive" : witness.name,
                                  MembersDisagree(member, witness.member_id));
    disputed = disputed || IsAnotherMember(member, witness.member_id);
  }
  if (full.member.corrupt) {
    object->suspect = catalog::kCorruptAlarm;
    return false;
  }
  if (!object->suspect.empty()) return !disputed;
  if (const auto& split = full.member.split; split.has_value() && split->twins) {
    object->suspect = split->why;
    return false;
  }
  AddRowProofs(full, evidence, object);

  if (evidence.history_break.has_value()) {
    object->suspect = catalog::JudgeBreak(*evidence.history_break, full.member.cluster_id,
                                          full.origin.restore_mark);
  }
  if (object->suspect.empty() && evidence.previous.has_value()) {
    object->suspect =
        catalog::Suspicion(*evidence.previous, *object, {.share = evidence.suspect_share});
  }
  return false;
}

}  // namespace agent
