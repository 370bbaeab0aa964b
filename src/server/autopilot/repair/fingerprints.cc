#include "repair/fingerprints.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <iterator>
#include <optional>

#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/wire.h"
#include "cluster/membership.h"

namespace repair {
namespace {

using mvcc::Bucket;

// The remaining TTL is left out: not every member stores it.
absl::StatusOr<std::string> GrantedTtl(std::string_view lease) {
  constexpr uint32_t kTtlField = 2;
  uint64_t ttl = 0;
  base::wire::Reader reader(lease);
  while (reader.Next()) {
    if (reader.field() == kTtlField) ttl = reader.varint();
  }
  if (!reader.ok()) return absl::DataLossError("a lease cannot be decoded");
  return std::to_string(ttl);
}

absl::StatusOr<std::string> RaftAttributes(std::string_view json) {
  ASSIGN_OR_RETURN(const cluster::Member member, cluster::DecodeMember(json));
  return fmt::format("{} {} {}", member.id, member.is_learner, fmt::join(member.peer_urls, ","));
}

// Members differ in whether they store these initial values.
bool IsAuthDefault(std::string_view key, std::string_view value) {
  if (key == "authEnabled") return value.empty() || value[0] == '\0';
  return key == "authRevision" && value.size() == 8 && base::LoadBe64(value.data()) <= 1;
}

absl::StatusOr<std::string> ComparedPart(Bucket bucket, std::string_view value) {
  if (bucket == Bucket::kLease) return GrantedTtl(value);
  if (bucket == Bucket::kMembers) return RaftAttributes(value);
  return std::string(value);
}

uint64_t Fingerprint(Bucket bucket, std::string_view key, std::string_view value) {
  const base::Digest digest =
      base::Sha256(fmt::format("{} {} {}{}", mvcc::BucketName(bucket), key.size(), key, value));
  return base::LoadBe64(base::DigestBytes(digest).data());
}

}  // namespace

absl::StatusOr<Fingerprints> FingerprintsOf(const mvcc::ReadView& view) {
  Fingerprints result;
  for (const Bucket bucket : {Bucket::kAlarm, Bucket::kAuth, Bucket::kAuthRoles, Bucket::kAuthUsers,
                              Bucket::kLease, Bucket::kMembers, Bucket::kMembersRemoved}) {
    absl::Status decoded;
    RETURN_IF_ERROR(view.ForEach(bucket, [&](std::string_view key, std::string_view value) {
      if (bucket == Bucket::kAuth && IsAuthDefault(key, value)) return true;
      const absl::StatusOr<std::string> compared = ComparedPart(bucket, value);
      decoded = compared.status();
      if (compared.ok()) result.push_back(Fingerprint(bucket, key, *compared));
      return compared.ok();
    }));
    RETURN_IF_ERROR(decoded);
  }
  std::sort(result.begin(), result.end());
  result.erase(std::unique(result.begin(), result.end()), result.end());
  return result;
}

std::string EncodeFingerprints(const Fingerprints& fingerprints) {
  std::string bytes(fingerprints.size() * sizeof(uint64_t), '\0');
  for (size_t i = 0; i < fingerprints.size(); ++i)
    base::StoreBe64(bytes.data() + i * sizeof(uint64_t), fingerprints[i]);
  return bytes;
}

absl::StatusOr<Fingerprints> DecodeFingerprints(std::string_view bytes) {
  Fingerprints result;
  for (; bytes.size() >= sizeof(uint64_t); bytes.remove_prefix(sizeof(uint64_t)))
    result.push_back(base::LoadBe64(bytes.data()));
  if (!bytes.empty() ||
      std::adjacent_find(result.begin(), result.end(), std::greater_equal()) != result.end()) {
    return absl::InvalidArgumentError("the response is not a list of fingerprints");
  }
  return result;
}

bool LiesBetween(const Fingerprints& state, const Fingerprints& before, const Fingerprints& after) {
  Fingerprints in_both;
  Fingerprints in_either;
  std::set_intersection(before.begin(), before.end(), after.begin(), after.end(),
                        std::back_inserter(in_both));
  std::set_union(before.begin(), before.end(), after.begin(), after.end(),
                 std::back_inserter(in_either));
  return std::includes(state.begin(), state.end(), in_both.begin(), in_both.end()) &&
         std::includes(in_either.begin(), in_either.end(), state.begin(), state.end());
}

}  // namespace repair
