// Keeps the growth that autopilot has counted in member/growth, so that a restart gives no prefix a
// new share of the room. The file exists only while growth counts. One thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "space/policy.h"

namespace space {

class GrowthFile {
 public:
  // `files` outlives this object.
  GrowthFile(base::Files& files, const std::string& member_dir);

  // Empty if there is no file.
  absl::StatusOr<CountedPrefixes> Read();
  // Writes if other prefixes are refused, or the growth of all has changed by `step_bytes`.
  // Removes the file if nothing is counted.
  absl::Status Update(const CountedPrefixes& counted, int64_t step_bytes);

 private:
  base::Files& files_;
  const std::string path_;
  CountedPrefixes stored_;
  bool exists_ = false;
};

}  // namespace space
