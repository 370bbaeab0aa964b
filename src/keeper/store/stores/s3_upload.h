// One multipart upload: begun, its parts sent in parallel, completed or aborted. Used by one
// thread, which starts others for the parts and waits for them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "stores/content.h"
#include "stores/deadline.h"
#include "stores/s3_answers.h"
#include "stores/s3_client.h"
#include "stores/s3_digests.h"

namespace stores {

struct S3UploadPlan {
  std::string key;
  std::vector<std::string> headers;  // of the request that begins it
  std::vector<S3Part> parts;
  bool sha256_checksums = true;  // else Content-MD5
  // Whether it is completed with `If-None-Match: *`. A service that does not implement that for
  // multipart uploads is asked again without, so the caller looks for the key beforehand.
  bool if_absent = true;
  int parallel = 4;
  base::Duration retry_delay{};
};

// OK is only the service's word. Nothing of a failed upload stays on the server, as far as it can
// be reached; what stays is aborted by AbortUploads.
absl::Status UploadInParts(S3Client& client, const Content& content, const S3UploadPlan& plan,
                           const base::Clock& clock, Sleeper& sleeper, const Deadline& deadline);

// Aborts the unfinished uploads below a prefix of keys that `abandoned` selects; returns how many.
absl::StatusOr<uint64_t> AbortUploads(S3Client& client, const std::string& prefix,
                                      absl::FunctionRef<bool(const S3Uploads::Upload&)> abandoned,
                                      const Deadline& deadline);

}  // namespace stores
