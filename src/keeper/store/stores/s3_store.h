// A store in a bucket of any S3-compatible service. Thread-safe.
//
// An object is one PUT, or, beyond kPartBytesMin, a multipart upload whose parts go in parallel.
// s3_writer.h says how an upload is confirmed and how it adapts to the service. The rights that the
// credentials need are in docs/keeper/rights.md.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "stores/s3_client.h"
#include "stores/s3_writer.h"
#include "stores/store.h"

namespace stores {

struct S3StoreOptions {
  S3Endpoint endpoint;
  std::string prefix;  // "" or a name: objects are below "prefix/"
  // Few S3 services lack If-None-Match; without it, Put looks before it writes, and two writers of
  // one name are not kept apart.
  bool conditional_writes = true;
  // False: Content-MD5, for a service that refuses SHA-256 without saying so.
  bool sha256_checksums = true;
  int parts_in_parallel = 4;
  // Pauses between the attempts to send one part.
  base::Duration part_retry_delay = std::chrono::seconds(1);
  std::string server_side_encryption;  // "AES256", "aws:kms"; empty: the bucket's default
  std::string kms_key_id;
  // Which names Sweep may touch, since others may upload below the same prefix. Null: all.
  std::function<bool(std::string_view name)> is_own_name;
  // A view for reading only, in which delete markers hide nothing (s3_versions.h).
  bool include_deleted = false;
};

// What trying a service out showed.
struct S3ProbeResult {
  S3Features features;
  bool overwrites = true;        // false: the bucket lets no object be replaced
  base::Duration round_trip{0};  // of the fastest small read
  absl::Status sweep;            // why unfinished uploads cannot be listed
};

class S3Store final : public Store {
 public:
  // Connects to nothing yet. References outlive the store.
  static absl::StatusOr<std::unique_ptr<S3Store>> Open(const base::Clock& clock, Sleeper& sleeper,
                                                       S3StoreOptions options,
                                                       S3CredentialsSource credentials);

  absl::Status Put(std::string_view name, const Content& content,
                   const Deadline& deadline) override;
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const Deadline& deadline) override;
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const Deadline& deadline) override;
  absl::StatusOr<uint64_t> Stat(std::string_view name, const Deadline& deadline) override;
  absl::StatusOr<std::vector<ObjectInfo>> List(const ListRequest& request,
                                               const Deadline& deadline) override;
  absl::Status Delete(std::string_view name, const Deadline& deadline) override;
  absl::StatusOr<Description> Describe(const Deadline& deadline) override;
  std::string Location() override;
  Traits traits() override { return {.remote = true, .parallel_calls = 24}; }
  absl::StatusOr<uint64_t> Sweep(base::Duration older_than, const Deadline& deadline) override;

  // Stores a few bytes in one request and by a multipart upload, under keys that no listing shows,
  // and reads a range of them. An error means that backups would fail; it names the step.
  absl::StatusOr<S3ProbeResult> Probe(const Deadline& deadline);

 private:
  S3Store(const base::Clock& clock, Sleeper& sleeper, S3StoreOptions options,
          std::unique_ptr<S3Client> client);
  std::string KeyOf(std::string_view name) const;
  absl::Status CheckWritable() const;
  std::string NewProbeName(std::string_view kind) const;
  absl::Status DeleteProbe(const std::string& name, const Deadline& deadline);
  // A request for the version of an object that this view shows.
  absl::StatusOr<S3Request> RequestFor(std::string method, std::string_view name,
                                       const Deadline& deadline);
  absl::StatusOr<uint64_t> SizeOf(std::string_view name, const Deadline& deadline);
  absl::Status GetRange(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                        const Deadline& deadline);
  // Whether the service lists by key, as S3 does. rclone lists by age, and takes `start-after` for
  // a place in that order, so that keys would be missed.
  absl::StatusOr<bool> ListsInOrder(const Deadline& deadline);
  // For a service that does not: reads every page.
  absl::StatusOr<std::vector<ObjectInfo>> ListAndSort(const ListRequest& request,
                                                      const Deadline& deadline);
  absl::StatusOr<std::vector<ObjectInfo>> ListWithDeleted(const ListRequest& request,
                                                          const Deadline& deadline);
  // Answers that may be refused to us without the store being unusable: nothing then.
  absl::StatusOr<std::optional<bool>> AskBucket(const std::string& question,
                                                absl::StatusOr<bool> (*parse)(std::string_view),
                                                const Deadline& deadline);

  const base::Clock& clock_;
  Sleeper& sleeper_;
  const S3StoreOptions options_;
  const std::string key_prefix_;  // "" or "prefix/"
  const std::unique_ptr<S3Client> client_;
  S3Writer writer_;
  std::atomic<uint64_t> puts_{0};
  std::atomic<bool> took_new_object_{false};  // the last time that it was sent one
  std::atomic<bool> bucket_seen_{false};
  std::atomic<bool> object_listed_{false};
  enum class Order { kUnknown, kByKey, kOther };
  std::atomic<Order> order_{Order::kUnknown};
};

}  // namespace stores
