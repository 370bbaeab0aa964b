#include "agent/proofs.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "catalog/suspicion.h"

namespace agent {
namespace {

bool IsAnotherMember(uint64_t own, uint64_t other) { return other != 0 && other != own; }

std::string MembersDisagree(uint64_t own, uint64_t other) {
  if (!IsAnotherMember(own, other)) return "";
  return fmt::format(
      " (members {:x} and {:x} disagree: compare `etcdctl endpoint hashkv --cluster`)", own, other);
}

// 0 if they agree in all revisions of [first, last].
int64_t FirstDifference(const capture::Full& full, const Delivery& other, int64_t first,
                        int64_t last) {
  for (int64_t revision = first; revision <= last; ++revision) {
    if (full.examination.states.At(revision) != other.states.At(revision)) return revision;
  }
  return other.contradicted;
}

// Unless they agreed at the revision before, it is not known since when they differ.
void MarkDispute(const Delivery& other, uint64_t member, int64_t revision, bool agreed_before,
                 catalog::Object* object) {
  catalog::cause::Dispute dispute{.with_archive = other.name == kArchiveName};
  if (!dispute.with_archive) {
    dispute = {.with_snapshot = other.name,
               .with_member = IsAnotherMember(member, other.member_id) ? other.member_id : 0,
               .revision = agreed_before ? revision : 0};
  }
  object->SetSuspect(dispute, fmt::format("{}revision {} is not what {} has{}",
                                          agreed_before ? "" : "the state at ", revision,
                                          dispute.with_archive ? "the archive" : other.name,
                                          MembersDisagree(member, other.member_id)));
}

}  // namespace

Delivery DeliveryOf(const catalog::Object& object) {
  Delivery delivery{
      .name = object.kind == catalog::Kind::kFull ? object.name : std::string(kArchiveName),
      .member_id = object.member_id};
  if (object.state != 0 && !catalog::IsDistrusted(object)) {
    delivery.states.Append(object.last_revision, object.state);
  }
  return delivery;
}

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
    object->SetSuspect(catalog::cause::Salvage{}, std::string(catalog::kSalvaged));
    return false;
  }
  const uint64_t member = full.member.member_id;
  bool disputed = false;
  std::vector<catalog::Proof> proofs;
  for (const Delivery& other : evidence.deliveries) {
    const int64_t first = std::max(full.examination.states.first, other.states.first);
    const int64_t last = std::min(full.examination.states.last(), other.states.last());
    if (first > last && other.contradicted == 0) continue;
    if (const int64_t revision = FirstDifference(full, other, first, last); revision != 0) {
      MarkDispute(other, member, revision, revision > first, object);
      disputed = disputed || IsAnotherMember(member, other.member_id);
    } else if ((full.origin.voters <= 1 || IsAnotherMember(member, other.member_id)) &&
               std::ranges::count(proofs, other.name, &catalog::Proof::against) == 0) {
      proofs.push_back({.method = catalog::Proof::Method::kRows,
                        .from = first,
                        .to = last,
                        .rows = static_cast<uint64_t>(std::max<int64_t>(1, last - first)),
                        .against = other.name,
                        .at = evidence.now});
    }
  }
  if (full.member.corrupt) {
    object->SetSuspect(catalog::cause::CorruptSource{}, std::string(catalog::kCorruptAlarm));
    return false;
  }
  if (!object->suspect.empty()) return !disputed;
  if (const auto& split = full.member.split; split.has_value() && split->twins) {
    object->SetSuspect(catalog::cause::Break{}, split->why);
    return false;
  }
  object->proofs.insert(object->proofs.end(), proofs.begin(), proofs.end());

  if (evidence.history_break.has_value()) {
    object->SetSuspect(catalog::cause::Break{},
                       catalog::JudgeBreak(*evidence.history_break, full.member.cluster_id,
                                           full.origin.restore_mark));
  }
  if (object->suspect.empty() && evidence.previous.has_value()) {
    object->SetSuspect(
        catalog::cause::KeysLost{},
        catalog::Suspicion(*evidence.previous, *object, {.share = evidence.suspect_share}));
  }
  return false;
}

}  // namespace agent
