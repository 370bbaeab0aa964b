// A versioned bucket as if nothing had been deleted from it. Blocking; thread-safe.
#pragma once

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "stores/deadline.h"
#include "stores/s3_answers.h"
#include "stores/s3_client.h"

namespace stores {

// Calls `visit` with the newest version that is no delete marker of each key that begins with
// `prefix` and sorts behind `after`, in order, until it returns false.
absl::Status ForEachNewestVersion(S3Client& client, const std::string& prefix,
                                  const std::string& after, const Deadline& deadline,
                                  absl::FunctionRef<bool(const S3Versions::Version&)> visit);

// The id of that version of one key, or NotFound.
absl::StatusOr<std::string> NewestVersionId(S3Client& client, const std::string& key,
                                            const Deadline& deadline);

}  // namespace stores
