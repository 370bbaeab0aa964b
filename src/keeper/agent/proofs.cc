#include "agent/proofs.h"

#include <fmt/format.h>

#include <algorithm>

#include "catalog/suspicion.h"

namespace agent {
namespace {

std::string MembersDisagree(uint64_t own, uint64_t other) {
  if (other == 0 || other == own) return "";
  return fmt::format(
      " (members {:x} and {:x} disagree: compare `etcdctl endpoint hashkv --cluster`)", own, other);
}

// Catches what rows cannot: a difference at or below the compacted revision, and one that a keeper
// without a state directory meets.
void CompareEarlierHash(const capture::Full& full, const catalog::Object& previous,
                        catalog::Object* object) {
  if (!full.earlier_hash.has_value() || catalog::IsDistrusted(previous)) return;
  for (const catalog::Proof& proof : previous.proofs) {
    if (proof.method != catalog::Proof::Method::kHashOfFile || proof.hash == *full.earlier_hash) {
      continue;
    }
    object->suspect = fmt::format("HashKV at revision {} is {:08x}, and {:08x} in {}{}", proof.to,
                                  *full.earlier_hash, proof.hash, previous.name,
                                  MembersDisagree(full.member.member_id, previous.member_id));
  }
}

void CompareWithWitness(const capture::Full& full, const Witness& witness, catalog::Time now,
                        catalog::Object* object) {
  const uint64_t member = full.member.member_id;
  const auto compared =
      full.examination.rows.CompareWith(*witness.rows, full.examination.bounds.compact_revision);
  if (compared.first_difference.has_value()) {
    object->suspect = fmt::format("revision {} is not what {} has{}", *compared.first_difference,
                                  witness.name == "archive" ? "the archive" : witness.name,
                                  MembersDisagree(member, witness.member_id));
    return;
  }
  const bool independent =
      full.origin.voters <= 1 || (witness.member_id != 0 && witness.member_id != member);
  if (compared.to <= compared.from || !independent) return;
  object->proofs.push_back({.method = catalog::Proof::Method::kRows,
                            .from = compared.from,
                            .to = compared.to,
                            .rows = static_cast<uint64_t>(compared.to - compared.from),
                            .against = witness.name,
                            .at = now});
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

  if (evidence.previous.has_value()) CompareEarlierHash(full, *evidence.previous, object);
  for (const Witness& witness : evidence.witnesses) {
    CompareWithWitness(full, witness, evidence.now, object);
  }
  if (!object->suspect.empty()) return true;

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
