#include "space/growth_file.h"

#include <algorithm>
#include <cstdlib>

#include "base/status.h"
#include "proto/engram.pb.h"

namespace space {
namespace {

// Sums and differences of such sizes cannot overflow.
bool IsSize(int64_t bytes) { return bytes > INT64_MIN / 4096 && bytes < INT64_MAX / 4096; }

// Returns how far the growth of `from` is from that of `to`, and INT64_MAX for another refusal.
int64_t Distance(const CountedPrefixes& from, const CountedPrefixes& to) {
  int64_t bytes = 0;
  for (const auto& [prefix, one] : from) {
    const auto found = to.find(prefix);
    const Counted other = found != to.end() ? found->second : Counted();
    if (one.refused != other.refused) return INT64_MAX;
    bytes += std::abs(one.growth_bytes - other.growth_bytes);
  }
  return bytes;
}

}  // namespace

GrowthFile::GrowthFile(base::Files& files, const std::string& member_dir)
    : files_(files), path_(base::JoinPath(member_dir, "growth")) {}

absl::StatusOr<CountedPrefixes> GrowthFile::Read() {
  const absl::StatusOr<std::string> bytes = base::ReadFile(files_, path_);
  exists_ = !absl::IsNotFound(bytes.status());
  if (!exists_) return CountedPrefixes();
  RETURN_IF_ERROR(bytes.status());
  engrampb::CountedGrowth file;
  const auto has_sizes = [](const engrampb::CountedGrowth::Prefix& prefix) {
    return IsSize(prefix.base_bytes()) && IsSize(prefix.growth_bytes()) &&
           IsSize(prefix.usual_bytes());
  };
  if (!file.ParseFromString(*bytes) || !std::ranges::all_of(file.prefixes(), has_sizes))
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{} is damaged", path_);
  for (const engrampb::CountedGrowth::Prefix& prefix : file.prefixes()) {
    stored_[prefix.name()] = {.base_bytes = prefix.base_bytes(),
                              .growth_bytes = prefix.growth_bytes(),
                              .usual_bytes = prefix.usual_bytes(),
                              .refused = prefix.refused(),
                              .written = prefix.written()};
  }
  return stored_;
}

absl::Status GrowthFile::Update(const CountedPrefixes& counted, int64_t step_bytes) {
  if (counted.empty()) {
    if (exists_) RETURN_IF_ERROR(base::RemoveTree(files_, path_));
    exists_ = false;
    stored_.clear();
    return absl::OkStatus();
  }
  if (std::max(Distance(counted, stored_), Distance(stored_, counted)) < step_bytes)
    return absl::OkStatus();

  engrampb::CountedGrowth file;
  for (const auto& [name, known] : counted) {
    engrampb::CountedGrowth::Prefix& prefix = *file.add_prefixes();
    prefix.set_name(name);
    prefix.set_base_bytes(known.base_bytes);
    prefix.set_growth_bytes(known.growth_bytes);
    prefix.set_usual_bytes(known.usual_bytes);
    prefix.set_refused(known.refused);
    prefix.set_written(known.written);
  }
  exists_ = true;  // also after a failed sync
  RETURN_IF_ERROR(base::WriteFileAtomically(files_, path_, file.SerializeAsString(), 0600));
  stored_ = counted;
  return absl::OkStatus();
}

}  // namespace space
