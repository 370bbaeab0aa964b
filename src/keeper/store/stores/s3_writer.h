// Writes objects to an S3 service and confirms that it has them. Thread-safe.
//
// A status of 200 alone is no evidence. A response that repeats the upload's checksum is, from a
// service that is known to honour If-None-Match. Otherwise the object is looked up: its size must
// be right, and its SHA-256 checksum or its MD5 ETag; where the service shows neither, it is read
// back. The content's SHA-256 also goes into the metadata (x-amz-meta-sha256), which tells a
// damaged copy of this content from another object.
//
// Services refuse different headers. An upload that is refused as not implemented is repeated
// without If-None-Match, with Content-MD5 in place of SHA-256 checksums, or both, and what worked
// is used from then on.
#pragma once

#include <atomic>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "stores/content.h"
#include "stores/deadline.h"
#include "stores/s3_client.h"
#include "stores/s3_digests.h"

namespace stores {

struct S3WriterOptions {
  bool conditional_writes = true;
  bool sha256_checksums = true;
  std::vector<std::string> encryption_headers;  // of every new object
  int parts_in_parallel = 4;
  base::Duration part_retry_delay{};
};

// What the service is taken to support: everything, until it refuses something.
struct S3Features {
  bool conditional_writes = true;
  bool checksums = true;       // SHA-256 on a whole object
  bool part_checksums = true;  // SHA-256 in a multipart upload
};

class S3Writer {
 public:
  // The references outlive it.
  S3Writer(S3Client& client, const base::Clock& clock, Sleeper& sleeper, S3WriterOptions options);

  // Store::Put. An object that claims to be this content and is not is replaced. Unavailable when
  // the service acknowledged the upload and does not have the content.
  absl::Status Put(const std::string& key, const Content& content, const Deadline& deadline);
  // The same over whatever is there.
  absl::Status Replace(const std::string& key, const Content& content, const Deadline& deadline);
  // Put by a multipart upload, however small the content.
  absl::Status PutInParts(const std::string& key, const Content& content, const Deadline& deadline);

  // Whether the service itself refuses a second Put; tried once, on `key`.
  absl::StatusOr<bool> ProbeWriteOnce(const std::string& key, const Deadline& deadline);
  S3Features features() const;

 private:
  class Upload;
  enum class Found { kNothing, kSame, kDamaged, kOther };

  absl::Status Create(Upload& upload);
  absl::Status Overwrite(Upload& upload);
  // Sends with the features that are known to work, and with fewer where they are refused.
  absl::Status Send(Upload& upload, bool if_absent);
  absl::Status SendAs(Upload& upload, bool if_absent, bool sha256_checksums);
  absl::StatusOr<S3Answer> Head(const Upload& upload);
  absl::StatusOr<Found> Look(Upload& upload);
  // Looks again for about a second while the object may not be visible yet.
  absl::StatusOr<Found> Await(Upload& upload, bool replaced);
  absl::Status Unconfirmed(const Upload& upload, Found found) const;
  absl::Status Taken(const Upload& upload) const;

  S3Client& client_;
  const base::Clock& clock_;
  Sleeper& sleeper_;
  const S3WriterOptions options_;
  std::atomic<bool> shows_checksums_{true};  // false: x-amz-checksum-mode was refused
  mutable std::mutex mutex_;                 // leaf; guards what follows
  S3Features features_;
  std::optional<bool> write_once_;  // some services accept If-None-Match and ignore it
};

}  // namespace stores
