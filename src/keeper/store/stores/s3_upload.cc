#include "stores/s3_upload.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>
#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace stores {
namespace {

constexpr int kPartAttempts = 3;
constexpr size_t kEtagBytesMax = 1024;
constexpr base::Duration kAbortTimeout = std::chrono::seconds(15);

// Sends the parts of one upload on several threads. The first error stops the others.
class PartSender {
 public:
  PartSender(S3Client& client, const Content& content, const S3UploadPlan& plan,
             const std::string& upload_id, std::vector<std::string>* etags, Sleeper& sleeper,
             const Deadline& deadline)
      : client_(client),
        content_(content),
        plan_(plan),
        upload_id_(upload_id),
        etags_(*etags),
        sleeper_(sleeper),
        deadline_(deadline) {}

  absl::Status Run() {
    const size_t count = std::min(etags_.size(), static_cast<size_t>(std::max(plan_.parallel, 1)));
    std::vector<std::thread> threads;
    for (size_t i = 1; i < count; ++i) threads.emplace_back([this] { SendSome(); });
    SendSome();
    for (std::thread& thread : threads) thread.join();
    std::lock_guard lock(mutex_);
    return failure_;
  }

 private:
  void SendSome() {
    while (!failed_.load()) {
      const size_t i = next_.fetch_add(1);
      if (i >= etags_.size()) return;
      const absl::Status status = SendWithRetries(i);
      if (status.ok()) continue;
      std::lock_guard lock(mutex_);
      if (failure_.ok()) failure_ = status;
      failed_.store(true);
    }
  }

  absl::Status SendWithRetries(size_t i) {
    base::Duration delay = plan_.retry_delay;
    for (int attempt = 1;; ++attempt) {
      absl::Status status = Send(i);
      const bool passing = absl::IsUnavailable(status) || absl::IsAborted(status);
      if (!passing || attempt == kPartAttempts || failed_.load()) return status;
      sleeper_.Sleep(delay, deadline_);
      delay *= 2;
    }
  }

  absl::Status Send(size_t i) {
    const S3Part& part = plan_.parts[i];
    S3Request request{.method = "PUT",
                      .key = plan_.key,
                      .query = {{"partNumber", fmt::format("{}", i + 1)}, {"uploadId", upload_id_}},
                      .headers = IntegrityHeaders(part, plan_.sha256_checksums),
                      .content = &content_,
                      .offset = part.offset,
                      .bytes = part.bytes,
                      .sha256 = part.sha256};
    ASSIGN_OR_RETURN(const S3Answer answer, client_.SendOk(request, deadline_));
    etags_[i] = answer.Header("etag");
    if (etags_[i].empty() || etags_[i].size() > kEtagBytesMax) {
      return base::MakeStatus(absl::StatusCode::kInternal,
                              "invalid response from the server: part {} has no ETag", i + 1);
    }
    return absl::OkStatus();
  }

  S3Client& client_;
  const Content& content_;
  const S3UploadPlan& plan_;
  const std::string& upload_id_;
  std::vector<std::string>& etags_;  // each is touched by the thread that took its number
  Sleeper& sleeper_;
  const Deadline& deadline_;
  std::atomic<size_t> next_{0};
  std::atomic<bool> failed_{false};
  std::mutex mutex_;  // leaf; guards what follows
  absl::Status failure_;
};

absl::StatusOr<std::string> Begin(S3Client& client, const S3UploadPlan& plan,
                                  const Deadline& deadline) {
  S3Request request{
      .method = "POST", .key = plan.key, .query = {{"uploads", ""}}, .headers = plan.headers};
  if (plan.sha256_checksums) request.headers.emplace_back("x-amz-checksum-algorithm: SHA256");
  ASSIGN_OR_RETURN(const S3Answer answer, client.SendOk(request, deadline));
  return ParseS3UploadId(answer.body);
}

absl::Status Complete(S3Client& client, const S3UploadPlan& plan, const std::string& upload_id,
                      const std::vector<std::string>& etags, bool if_absent,
                      const Deadline& deadline) {
  std::vector<S3CompletedPart> parts;
  for (size_t i = 0; i < etags.size(); ++i) {
    parts.push_back({.etag = etags[i],
                     .checksum = plan.sha256_checksums ? S3Checksum(plan.parts[i].sha256) : ""});
  }
  const std::string body = S3CompletionBody(parts);
  S3Request request{.method = "POST",
                    .key = plan.key,
                    .query = {{"uploadId", upload_id}},
                    .headers = {"content-type: application/xml"},
                    .bytes = body.size(),
                    .body = body,
                    .sha256 = base::Sha256(body)};
  if (if_absent) request.headers.emplace_back(kIfAbsentHeader);
  ASSIGN_OR_RETURN(const S3Answer answer, client.SendOk(request, deadline));
  // The status was sent before the server knew how it would end.
  if (!IsS3Error(answer.body)) return absl::OkStatus();
  return client.ErrorOf(request, answer);
}

// Also where the upload is gone already.
absl::Status AbortUpload(S3Client& client, const std::string& key, const std::string& upload_id,
                         const Deadline& deadline) {
  const S3Request request{.method = "DELETE", .key = key, .query = {{"uploadId", upload_id}}};
  const absl::Status status = client.SendOk(request, deadline).status();
  return absl::IsNotFound(status) ? absl::OkStatus() : status;
}

}  // namespace

absl::Status UploadInParts(S3Client& client, const Content& content, const S3UploadPlan& plan,
                           const base::Clock& clock, Sleeper& sleeper, const Deadline& deadline) {
  CHECK_OP(plan.parts.size(), <=, kPartsMax);
  ASSIGN_OR_RETURN(const std::string upload_id, Begin(client, plan, deadline));
  std::vector<std::string> etags(plan.parts.size());
  absl::Status status =
      PartSender(client, content, plan, upload_id, &etags, sleeper, deadline).Run();
  if (status.ok()) {
    status = Complete(client, plan, upload_id, etags, plan.if_absent, deadline);
    if (plan.if_absent && absl::IsUnimplemented(status)) {
      status = Complete(client, plan, upload_id, etags, false, deadline);
    }
  }
  if (status.ok()) return status;

  // Also when the time is over or the call was cancelled; the first error is what counts.
  AbortUpload(client, plan.key, upload_id, Deadline::In(clock, kAbortTimeout)).IgnoreError();
  // NoSuchUpload: somebody aborted it, and a new one may succeed.
  return absl::IsNotFound(status) ? absl::AbortedError(status.message()) : status;
}

absl::StatusOr<uint64_t> AbortUploads(S3Client& client, const std::string& prefix,
                                      absl::FunctionRef<bool(const S3Uploads::Upload&)> abandoned,
                                      const Deadline& deadline) {
  uint64_t aborted = 0;
  S3Request page{.method = "GET", .query = {{"prefix", prefix}, {"uploads", ""}}};
  while (true) {
    const absl::StatusOr<S3Answer> answer = client.SendOk(page, deadline);
    // rclone says NoSuchUpload of a bucket that never had one.
    if (absl::IsNotFound(answer.status())) return aborted;
    RETURN_IF_ERROR(answer.status());
    ASSIGN_OR_RETURN(const S3Uploads uploads, ParseS3Uploads(answer->body));
    for (const S3Uploads::Upload& upload : uploads.uploads) {
      if (!upload.key.starts_with(prefix) || !abandoned(upload)) continue;
      RETURN_IF_ERROR(AbortUpload(client, upload.key, upload.id, deadline));
      ++aborted;
    }
    if (!uploads.truncated) return aborted;
    page.query["key-marker"] = uploads.next_key;
    page.query["upload-id-marker"] = uploads.next_id;
  }
}

}  // namespace stores
