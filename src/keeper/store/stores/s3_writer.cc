#include "stores/s3_writer.h"

#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "stores/s3_answers.h"
#include "stores/s3_upload.h"
#include "vault/stream.h"

namespace stores {
namespace {

constexpr std::string_view kSha256Header = "x-amz-meta-sha256";
// How often an object is looked for, and after what first delay, which is doubled each time.
constexpr int kLooks = 7;
constexpr base::Duration kLookDelay = std::chrono::milliseconds(20);

absl::StatusOr<base::Digest> ReadBack(S3Client& client, const std::string& key,
                                      const Deadline& deadline) {
  vault::NullSink null;
  vault::HashingSink hash(null);
  RETURN_IF_ERROR(client.SendOk({.method = "GET", .key = key, .sink = &hash}, deadline).status());
  RETURN_IF_ERROR(hash.Finish());
  return hash.digest();
}

}  // namespace

// One content on its way to one key. MD5 is computed only for services that need it.
class S3Writer::Upload {
 public:
  Upload(const std::string& to, const Content& what, const Deadline& until, bool multipart)
      : key(to), content(what), deadline(until), in_parts(multipart) {}

  absl::Status Hash(const base::Clock& clock, bool with_md5) {
    if (!parts.empty() && (has_md5_ || !with_md5)) return absl::OkStatus();
    ASSIGN_OR_RETURN(parts, HashParts(content, with_md5, clock, deadline));
    has_md5_ = with_md5;
    return absl::OkStatus();
  }

  const std::string& key;
  const Content& content;
  const Deadline& deadline;
  const bool in_parts;
  std::vector<S3Part> parts;  // after Hash
  bool confirmed = false;     // by the response to the last attempt

 private:
  bool has_md5_ = false;
};

S3Writer::S3Writer(S3Client& client, const base::Clock& clock, Sleeper& sleeper,
                   S3WriterOptions options)
    : client_(client),
      clock_(clock),
      sleeper_(sleeper),
      options_(std::move(options)),
      features_{.conditional_writes = options_.conditional_writes,
                .checksums = options_.sha256_checksums,
                .part_checksums = options_.sha256_checksums} {}

S3Features S3Writer::features() const {
  const std::lock_guard lock(mutex_);
  return features_;
}

absl::Status S3Writer::Put(const std::string& key, const Content& content,
                           const Deadline& deadline) {
  Upload upload(key, content, deadline, content.bytes() > kPartBytesMin);
  return Create(upload);
}

absl::Status S3Writer::Create(Upload& upload) {
  const std::string& key = upload.key;
  absl::Status sent = Send(upload, /*if_absent=*/true);
  if (!sent.ok() && !absl::IsAlreadyExists(sent)) return sent;

  // A service may refuse for the sake of another writer's object before it shows that one.
  ASSIGN_OR_RETURN(const Found found, Await(upload, /*replaced=*/false));
  switch (found) {
    case Found::kSame:
      break;
    case Found::kDamaged:
      RETURN_IF_ERROR(Overwrite(upload));
      break;
    case Found::kOther:
      return Taken(upload);
    case Found::kNothing:
      if (sent.ok()) return Unconfirmed(upload, found);
      return base::MakeStatus(absl::StatusCode::kAborted,
                              "{}/{}: was refused for an object that is not there", client_.where(),
                              key);
  }

  if (upload.in_parts) {
    // What a killed process left of this very object. Failing is no failure of the Put: Sweep meets
    // the same uploads later, and reports.
    const auto same_key = [&](const S3Uploads::Upload& other) { return other.key == key; };
    AbortUploads(client_, key, same_key, upload.deadline).status().IgnoreError();
  }
  return absl::OkStatus();
}

absl::Status S3Writer::Replace(const std::string& key, const Content& content,
                               const Deadline& deadline) {
  Upload upload(key, content, deadline, content.bytes() > kPartBytesMin);
  return Overwrite(upload);
}

absl::Status S3Writer::PutInParts(const std::string& key, const Content& content,
                                  const Deadline& deadline) {
  Upload upload(key, content, deadline, true);
  return Create(upload);
}

absl::Status S3Writer::Overwrite(Upload& upload) {
  RETURN_IF_ERROR(Send(upload, /*if_absent=*/false));
  ASSIGN_OR_RETURN(const Found found, Await(upload, /*replaced=*/true));
  return found == Found::kSame ? absl::OkStatus() : Unconfirmed(upload, found);
}

absl::Status S3Writer::Send(Upload& upload, bool if_absent) {
  S3Features known;
  bool service_refuses = false;
  {
    const std::lock_guard lock(mutex_);
    known = features_;
    service_refuses = write_once_ == true;
  }

  // Looked for first where sending in vain would cost much, or where the service may overwrite.
  absl::Status looked;
  if (if_absent && (upload.in_parts || !service_refuses)) {
    looked = client_.SendOk({.method = "HEAD", .key = upload.key}, upload.deadline).status();
    if (looked.ok()) return Taken(upload);
    if (absl::IsNotFound(looked)) looked = absl::OkStatus();
  }

  // A multipart upload drops a refused condition by itself, without sending its parts again.
  const bool may_be_conditional = if_absent && known.conditional_writes;
  const bool may_have_checksums = upload.in_parts ? known.part_checksums : known.checksums;
  absl::Status first_refusal;
  for (const auto& [conditional, checksums] : {std::pair(true, true), std::pair(false, true),
                                               std::pair(true, false), std::pair(false, false)}) {
    if ((conditional && !may_be_conditional) || (checksums && !may_have_checksums)) continue;
    if (upload.in_parts && conditional != may_be_conditional) continue;
    // After a look that failed, only the service's own check keeps an object from being replaced.
    // While there is one the upload goes ahead: its error has a body, and so says more.
    // A large one only where a policy hides missing keys behind 403, as one for a prefix does.
    if (!looked.ok() && (!conditional || (upload.in_parts && !absl::IsPermissionDenied(looked)))) {
      return first_refusal.ok() || !absl::IsUnimplemented(looked) ? looked : first_refusal;
    }
    absl::Status status = SendAs(upload, conditional, checksums);
    if (absl::IsUnimplemented(status)) {
      first_refusal.Update(status);
      continue;
    }
    if (status.ok() || absl::IsAlreadyExists(status)) {
      const std::lock_guard lock(mutex_);
      if (!checksums) (upload.in_parts ? features_.part_checksums : features_.checksums) = false;
      if (may_be_conditional && !conditional) features_.conditional_writes = false;
      if (!status.ok() && !upload.in_parts) write_once_ = true;
    }
    return status;
  }
  return first_refusal;
}

absl::Status S3Writer::SendAs(Upload& upload, bool if_absent, bool sha256_checksums) {
  RETURN_IF_ERROR(upload.Hash(clock_, /*with_md5=*/!sha256_checksums));
  std::vector<std::string> headers = options_.encryption_headers;
  headers.push_back(
      fmt::format("{}: {}", kSha256Header, base::DigestToHex(upload.content.sha256())));
  if (upload.in_parts) {
    return UploadInParts(client_, upload.content,
                         {.key = upload.key,
                          .headers = std::move(headers),
                          .parts = upload.parts,
                          .sha256_checksums = sha256_checksums,
                          .if_absent = if_absent,
                          .parallel = options_.parts_in_parallel,
                          .retry_delay = options_.part_retry_delay},
                         clock_, sleeper_, upload.deadline);
  }
  for (std::string& header : IntegrityHeaders(upload.parts.front(), sha256_checksums)) {
    headers.push_back(std::move(header));
  }
  if (if_absent) headers.emplace_back(kIfAbsentHeader);
  const S3Request request{.method = "PUT",
                          .key = upload.key,
                          .headers = std::move(headers),
                          .content = &upload.content,
                          .bytes = upload.content.bytes(),
                          .sha256 = upload.content.sha256()};
  ASSIGN_OR_RETURN(const S3Answer answer, client_.SendOk(request, upload.deadline));
  const bool repeated = sha256_checksums
                            ? ChecksumMatches(answer.Header("x-amz-checksum-sha256"), upload.parts)
                            : EtagMatches(answer.Header("etag"), upload.parts);
  const std::lock_guard lock(mutex_);
  upload.confirmed = repeated && write_once_ == true;
  return absl::OkStatus();
}

absl::StatusOr<S3Answer> S3Writer::Head(const Upload& upload) {
  S3Request request{.method = "HEAD", .key = upload.key};
  if (!shows_checksums_.load()) return client_.SendOk(request, upload.deadline);
  request.headers = {"x-amz-checksum-mode: ENABLED"};
  ASSIGN_OR_RETURN(S3Answer answer, client_.Send(request, upload.deadline));
  if (answer.ok()) return answer;
  // The response to a HEAD has no body that would say what was wrong with it.
  if (answer.status != 400 && answer.status != 501) return client_.ErrorOf(request, answer);
  request.headers.clear();
  absl::StatusOr<S3Answer> plain = client_.SendOk(request, upload.deadline);
  if (plain.ok()) shows_checksums_.store(false);
  return plain;
}

absl::StatusOr<S3Writer::Found> S3Writer::Look(Upload& upload) {
  const absl::StatusOr<S3Answer> head = Head(upload);
  if (absl::IsNotFound(head.status())) return Found::kNothing;
  RETURN_IF_ERROR(base::Annotate(head.status(), "cannot confirm the upload"));
  const std::string_view claimed = head->Header(kSha256Header);
  const bool claims_this = claimed == base::DigestToHex(upload.content.sha256());
  if (!claimed.empty() && !claims_this) return Found::kOther;
  const Found wrong = claims_this ? Found::kDamaged : Found::kOther;
  const std::optional<uint64_t> bytes = ParseS3Number(head->Header("content-length"));
  if (bytes.has_value() && *bytes != upload.content.bytes()) return wrong;

  // A checksum that differs outweighs an ETag that matches.
  const std::string_view checksum = head->Header("x-amz-checksum-sha256");
  RETURN_IF_ERROR(upload.Hash(clock_, /*with_md5=*/checksum.empty()));
  const bool vouched = checksum.empty() ? EtagMatches(head->Header("etag"), upload.parts)
                                        : ChecksumMatches(checksum, upload.parts);
  if (vouched && bytes.has_value()) return Found::kSame;

  const absl::StatusOr<base::Digest> read = ReadBack(client_, upload.key, upload.deadline);
  if (absl::IsNotFound(read.status())) return Found::kNothing;
  RETURN_IF_ERROR(base::Annotate(read.status(), "cannot confirm the upload"));
  return *read == upload.content.sha256() ? Found::kSame : wrong;
}

absl::StatusOr<S3Writer::Found> S3Writer::Await(Upload& upload, bool replaced) {
  if (upload.confirmed) return Found::kSame;
  base::Duration delay = kLookDelay;
  for (int look = 1;; ++look) {
    ASSIGN_OR_RETURN(const Found found, Look(upload));
    const bool may_lag = found == Found::kNothing || (replaced && found == Found::kOther);
    if (!may_lag || look == kLooks) return found;
    sleeper_.Sleep(delay, upload.deadline);
    delay *= 2;
  }
}

absl::Status S3Writer::Unconfirmed(const Upload& upload, Found found) const {
  return base::MakeStatus(
      absl::StatusCode::kUnavailable,
      "{}/{}: the upload was acknowledged, but {}; check the service and any proxy before it",
      client_.where(), upload.key,
      found == Found::kNothing ? "the object is not there" : "the object has other content");
}

absl::Status S3Writer::Taken(const Upload& upload) const {
  return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                          "{}/{}: exists with other content, and objects are written once",
                          client_.where(), upload.key);
}

absl::StatusOr<bool> S3Writer::ProbeWriteOnce(const std::string& key, const Deadline& deadline) {
  {
    const std::lock_guard lock(mutex_);
    if (!features_.conditional_writes) return false;
    if (write_once_.has_value()) return *write_once_;
  }
  const auto put = [&](std::string_view body) {
    const BytesContent content(body);
    Upload upload(key, content, deadline, false);
    const absl::Status status = SendAs(upload, /*if_absent=*/true, features().checksums);
    return absl::IsUnimplemented(status) ? SendAs(upload, true, false) : status;
  };
  // The first makes sure that there is something to refuse the second for.
  absl::Status status = put("first");
  if (status.ok()) status = put("second");
  const bool refused = absl::IsAlreadyExists(status);
  if (!status.ok() && !refused && !absl::IsUnimplemented(status)) return status;
  const std::lock_guard lock(mutex_);
  write_once_ = refused;
  return refused;
}

}  // namespace stores
