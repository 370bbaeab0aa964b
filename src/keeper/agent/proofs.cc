#include "agent/proofs.h"

#include <fmt/format.h>

#include <algorithm>

#include "catalog/suspicion.h"

namespace agent {
namespace {

bool IsAnotherMember(uint64_t own, uint64_t other) { return other != 0 && other != own; }

std::string MembersDisagree(uint64_t own, uint64_t other) {
  if (!IsAnotherMember(own, other)) return "";
  return fmt::format(
      " (members {:x} and {:x} disagree: compare `etcdctl endpoint hashkv --cluster`)", own, other);
}

// Catches what rows cannot: a difference at or below the compacted revision, and one that a keeper
// without a state directory meets. Returns whether they differ.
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

// Returns whether they differ.
bool CompareWithWitness(const capture::Full& full, const Witness& witness, catalog::Time now,
                        catalog::Object* object) {
  const uint64_t member = full.member.member_id;
  const auto compared =
      full.examination.rows.CompareWith(*witness.rows, full.examination.bounds.compact_revision);
  if (compared.first_difference.has_value()) {
    object->suspect = fmt::format("revision {} is not what {} has{}", *compared.first_difference,
                                  witness.name == "archive" ? "the archive" : witness.name,
                                  MembersDisagree(member, witness.member_id));
    return true;
  }
  const bool independent = full.origin.voters <= 1 || IsAnotherMember(member, witness.member_id);
  if (compared.to <= compared.from || !independent) return false;
  object->proofs.push_back({.method = catalog::Proof::Method::kRows,
                            .from = compared.from,
                            .to = compared.to,
                            .rows = static_cast<uint64_t>(compared.to - compared.from),
                            .against = witness.name,
                            .at = now});
  return false;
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

  const uint64_t member = full.member.member_id;
  bool disputed = false;
  if (evidence.previous.has_value() && CompareEarlierHash(full, *evidence.previous, object)) {
    disputed = IsAnotherMember(member, evidence.previous->member_id);
  }
  for (const Witness& witness : evidence.witnesses) {
    if (!CompareWithWitness(full, witness, evidence.now, object)) continue;
    disputed = disputed || IsAnotherMember(member, witness.member_id);
  }
  if (full.member.corrupt) {
    object->suspect = catalog::kCorruptAlarm;
    return false;
  }
  if (!object->suspect.empty()) return !disputed;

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
