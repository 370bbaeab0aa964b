#include "stores/s3_store.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <utility>

#include "base/status.h"
#include "stores/names.h"
#include "stores/s3_answers.h"
#include "stores/s3_upload.h"
#include "stores/s3_versions.h"

namespace stores {
namespace {

// Not names (names.h), so no listing shows them.
constexpr std::string_view kWriteOnceProbeName = ".write-once-probe";
constexpr std::string_view kUploadProbeName = ".upload-probe";
// The probe pays only for a writer that stays. One that fails is repeated.
constexpr uint64_t kPutsBeforeProbe = 4;
constexpr uint64_t kPutsBetweenProbes = 256;
constexpr size_t kPageMax = 1'000;  // S3's

S3WriterOptions WriterOptions(const S3StoreOptions& options) {
  S3WriterOptions writer{.conditional_writes = options.conditional_writes,
                         .sha256_checksums = options.sha256_checksums,
                         .parts_in_parallel = options.parts_in_parallel,
                         .part_retry_delay = options.part_retry_delay};
  if (!options.server_side_encryption.empty()) {
    writer.encryption_headers.push_back("x-amz-server-side-encryption: " +
                                        options.server_side_encryption);
  }
  if (!options.kms_key_id.empty()) {
    writer.encryption_headers.push_back("x-amz-server-side-encryption-aws-kms-key-id: " +
                                        options.kms_key_id);
  }
  return writer;
}

// Whether the answer's body is the range that was asked for.
absl::Status CheckRange(const S3Answer& answer, uint64_t offset, uint64_t length) {
  const auto range = ParseS3ContentRange(answer.Header("content-range"));
  // rclone sends a range with status 200; its length tells it from the whole object.
  const bool ranged = range.has_value() &&
                      (answer.status == 206 || ParseS3Number(answer.Header("content-length")) ==
                                                   range->last - range->first + 1);
  if (!ranged || range->first != offset) {
    return absl::InternalError("the server did not return the requested range");
  }
  const uint64_t end = length == kToTheEnd ? range->total : offset + length;
  if (end > range->total) {
    return base::MakeStatus(absl::StatusCode::kOutOfRange,
                            "the object has {} bytes, fewer than asked for", range->total);
  }
  if (range->last + 1 != end) {
    return absl::UnavailableError("the server returned only part of the requested range");
  }
  return absl::OkStatus();
}

}  // namespace

S3Store::S3Store(const base::Clock& clock, Sleeper& sleeper, S3StoreOptions options,
                 std::unique_ptr<S3Client> client)
    : clock_(clock),
      sleeper_(sleeper),
      options_(std::move(options)),
      key_prefix_(options_.prefix.empty() ? "" : options_.prefix + "/"),
      client_(std::move(client)),
      writer_(*client_, clock, sleeper, WriterOptions(options_)) {}

absl::StatusOr<std::unique_ptr<S3Store>> S3Store::Open(const base::Clock& clock, Sleeper& sleeper,
                                                       S3StoreOptions options,
                                                       S3CredentialsSource credentials) {
  if (!options.prefix.empty()) RETURN_IF_ERROR(CheckName(options.prefix));
  ASSIGN_OR_RETURN(auto client, S3Client::Open(clock, options.endpoint, std::move(credentials)));
  return std::unique_ptr<S3Store>(
      new S3Store(clock, sleeper, std::move(options), std::move(client)));
}

std::string S3Store::KeyOf(std::string_view name) const {
  return fmt::format("{}{}", key_prefix_, name);
}

absl::Status S3Store::CheckWritable() const {
  if (!options_.include_deleted) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                          "{}: nothing is written while deleted objects are included",
                          client_->where());
}

absl::StatusOr<S3Request> S3Store::RequestFor(std::string method, std::string_view name,
                                              const Deadline& deadline) {
  S3Request request{.method = std::move(method), .key = KeyOf(name)};
  if (options_.include_deleted) {
    ASSIGN_OR_RETURN(request.query["versionId"], NewestVersionId(*client_, request.key, deadline));
  }
  return request;
}

absl::StatusOr<uint64_t> S3Store::SizeOf(std::string_view name, const Deadline& deadline) {
  ASSIGN_OR_RETURN(const S3Request request, RequestFor("HEAD", name, deadline));
  const auto answer = client_->SendOk(request, deadline);
  if (absl::IsNotFound(answer.status()) && !bucket_seen_.load()) {
    // The answer to HEAD has no body, so it may be the bucket that is missing; a list tells.
    ListRequest any;
    any.limit = 1;
    RETURN_IF_ERROR(List(any, deadline).status());
  }
  RETURN_IF_ERROR(answer.status());
  bucket_seen_.store(true);
  const auto bytes = ParseS3Number(answer->Header("content-length"));
  if (!bytes.has_value()) {
    return base::MakeStatus(absl::StatusCode::kInternal,
                            "invalid response from the server: no length of object {}", name);
  }
  return *bytes;
}

absl::Status S3Store::Put(std::string_view name, const Content& content, const Deadline& deadline) {
  RETURN_IF_ERROR(CheckName(name));
  RETURN_IF_ERROR(CheckWritable());
  absl::Status put = writer_.Put(KeyOf(name), content, deadline);
  if (!absl::IsAlreadyExists(put)) took_new_object_ = put.ok();
  if (put.ok() && ++puts_ % kPutsBetweenProbes == kPutsBeforeProbe) {
    // Without a result, each upload is still looked up before and after.
    writer_.ProbeWriteOnce(KeyOf(kWriteOnceProbeName), deadline).IgnoreError();
  }
  return put;
}

absl::Status S3Store::Replace(std::string_view name, std::string_view bytes,
                              const Deadline& deadline) {
  RETURN_IF_ERROR(CheckReplace(name, bytes));
  RETURN_IF_ERROR(CheckWritable());
  const BytesContent content(bytes);
  absl::Status replaced = writer_.Replace(KeyOf(name), content, deadline);
  if (!absl::IsPermissionDenied(replaced) && !absl::IsAlreadyExists(replaced)) return replaced;
  // The bucket may take only conditional writes, or only new names.
  absl::Status put = writer_.Put(KeyOf(name), content, deadline);
  if (put.ok() || took_new_object_) return put;
  if (!absl::IsAlreadyExists(put)) return replaced;
  // Credentials that may only read get this far too.
  const std::string probe = NewProbeName("new");
  if (!writer_.Put(KeyOf(probe), BytesContent(probe), deadline).ok()) return replaced;
  took_new_object_ = true;
  RETURN_IF_ERROR(DeleteProbe(probe, deadline));
  return put;
}

// Never the same twice: what an earlier probe left confirms nothing, and some services take one
// write a second to a name.
std::string S3Store::NewProbeName(std::string_view kind) const {
  return fmt::format("{}-{}-{:x}", kUploadProbeName, kind, clock_.Wall().count());
}

// Writing backups needs no right to delete.
absl::Status S3Store::DeleteProbe(const std::string& name, const Deadline& deadline) {
  const absl::Status deleted =
      client_->SendOk({.method = "DELETE", .key = KeyOf(name)}, deadline).status();
  return absl::IsPermissionDenied(deleted) ? absl::OkStatus() : base::Annotate(deleted, "deleting");
}

absl::Status S3Store::Get(std::string_view name, uint64_t offset, uint64_t length,
                          vault::Sink& sink, const Deadline& deadline) {
  RETURN_IF_ERROR(CheckName(name));
  return GetRange(name, offset, length, sink, deadline);
}

absl::Status S3Store::GetRange(std::string_view name, uint64_t offset, uint64_t length,
                               vault::Sink& sink, const Deadline& deadline) {
  // No range names no bytes, and none begins at the end.
  const auto nothing = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const uint64_t size, SizeOf(name, deadline));
    const bool inside = offset <= size && (length == kToTheEnd || length == 0);
    if (inside && (length == 0 || offset == size)) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kOutOfRange, "{}: has {} bytes, fewer than asked for",
                            name, size);
  };
  if (length == 0) return nothing();
  ASSIGN_OR_RETURN(S3Request request, RequestFor("GET", name, deadline));
  request.sink = &sink;
  const bool whole = offset == 0 && length == kToTheEnd;
  if (!whole) {
    if (length != kToTheEnd && length > kToTheEnd - offset) {
      return absl::OutOfRangeError("the range ends beyond any object");
    }
    request.headers.push_back(length == kToTheEnd
                                  ? fmt::format("range: bytes={}-", offset)
                                  : fmt::format("range: bytes={}-{}", offset, offset + length - 1));
    request.before_body = [offset, length](const S3Answer& answer) {
      return CheckRange(answer, offset, length);
    };
  } else {
    // Without its length, a body that was cut off looks whole.
    request.before_body = [](const S3Answer& answer) {
      return ParseS3Number(answer.Header("content-length")).has_value()
                 ? absl::OkStatus()
                 : absl::InternalError("the server did not say how long the object is");
    };
  }
  const auto answer = client_->SendOk(request, deadline);
  if (absl::IsOutOfRange(answer.status()) && length == kToTheEnd) return nothing();
  return answer.status();
}

absl::StatusOr<uint64_t> S3Store::Stat(std::string_view name, const Deadline& deadline) {
  RETURN_IF_ERROR(CheckName(name));
  return SizeOf(name, deadline);
}

absl::StatusOr<std::vector<ObjectInfo>> S3Store::List(const ListRequest& request,
                                                      const Deadline& deadline) {
  RETURN_IF_ERROR(CheckListRequest(request));
  if (options_.include_deleted) return ListWithDeleted(request, deadline);
  if (!request.after.empty() || order_.load() == Order::kOther) {
    ASSIGN_OR_RETURN(const bool in_order, ListsInOrder(deadline));
    if (!in_order) return ListAndSort(request, deadline);
  }
  std::vector<ObjectInfo> objects;
  S3Request page{.method = "GET", .query = {{"list-type", "2"}, {"prefix", KeyOf(request.prefix)}}};
  if (!request.after.empty()) page.query["start-after"] = KeyOf(request.after);
  while (true) {
    page.query["max-keys"] = fmt::format("{}", std::min(kPageMax, request.limit - objects.size()));
    ASSIGN_OR_RETURN(const S3Answer answer, client_->SendOk(page, deadline));
    ASSIGN_OR_RETURN(S3Listing listing, ParseS3Listing(answer.body));
    bucket_seen_.store(true);
    for (const S3Listing::Object& object : listing.objects) {
      if (!object.key.starts_with(key_prefix_)) continue;
      std::string name = object.key.substr(key_prefix_.size());
      // What others keep in the bucket may be called anything.
      if (!CheckName(name).ok() || name <= request.after) continue;
      if (!objects.empty() && name <= objects.back().name) {
        order_.store(Order::kOther);
        return ListAndSort(request, deadline);
      }
      objects.push_back({.name = std::move(name), .bytes = object.bytes});
    }
    if (!objects.empty()) object_listed_.store(true);
    if (!listing.truncated) return objects;
    if (objects.size() >= request.limit) break;
    page.query["continuation-token"] = std::move(listing.next);
  }
  // These are the first ones only if the rest sorts behind them.
  ASSIGN_OR_RETURN(const bool in_order, ListsInOrder(deadline));
  if (in_order) return objects;
  return ListAndSort(request, deadline);
}

absl::StatusOr<bool> S3Store::ListsInOrder(const Deadline& deadline) {
  if (const Order known = order_.load(); known != Order::kUnknown) return known == Order::kByKey;
  const bool has_objects = object_listed_.load();
  const std::string behind_all = KeyOf("~");  // no name has so high a character
  const S3Request request{.method = "GET",
                          .query = {{"list-type", "2"},
                                    {"max-keys", "1"},
                                    {"prefix", key_prefix_},
                                    {"start-after", behind_all}}};
  ASSIGN_OR_RETURN(const S3Answer answer, client_->SendOk(request, deadline));
  ASSIGN_OR_RETURN(const S3Listing listing, ParseS3Listing(answer.body));
  const bool in_order = listing.objects.empty() || listing.objects.front().key > behind_all;
  // An empty store shows nothing.
  if (has_objects || !in_order) order_.store(in_order ? Order::kByKey : Order::kOther);
  return in_order;
}

absl::StatusOr<std::vector<ObjectInfo>> S3Store::ListAndSort(const ListRequest& request,
                                                             const Deadline& deadline) {
  std::map<std::string, uint64_t> first;  // sizes by name, `limit` at most
  S3Request page{.method = "GET", .query = {{"list-type", "2"}, {"prefix", KeyOf(request.prefix)}}};
  for (bool more = true; more;) {
    ASSIGN_OR_RETURN(const S3Answer answer, client_->SendOk(page, deadline));
    ASSIGN_OR_RETURN(S3Listing listing, ParseS3Listing(answer.body));
    for (const S3Listing::Object& object : listing.objects) {
      if (!object.key.starts_with(key_prefix_)) continue;
      const std::string name = object.key.substr(key_prefix_.size());
      if (CheckName(name).ok() && name > request.after) first[name] = object.bytes;
      if (first.size() > request.limit) first.erase(std::prev(first.end()));
    }
    more = listing.truncated;
    page.query["continuation-token"] = std::move(listing.next);
  }
  std::vector<ObjectInfo> objects;
  objects.reserve(first.size());
  for (const auto& [name, bytes] : first) objects.push_back({.name = name, .bytes = bytes});
  return objects;
}

absl::StatusOr<std::vector<ObjectInfo>> S3Store::ListWithDeleted(const ListRequest& request,
                                                                 const Deadline& deadline) {
  std::vector<ObjectInfo> objects;
  const auto take = [&](const S3Versions::Version& version) {
    if (!version.key.starts_with(key_prefix_)) return true;
    std::string name = version.key.substr(key_prefix_.size());
    if (CheckName(name).ok()) objects.push_back({.name = std::move(name), .bytes = version.bytes});
    return objects.size() < request.limit;
  };
  RETURN_IF_ERROR(ForEachNewestVersion(*client_, KeyOf(request.prefix),
                                       request.after.empty() ? "" : KeyOf(request.after), deadline,
                                       take));
  return objects;
}

absl::Status S3Store::Delete(std::string_view name, const Deadline& deadline) {
  RETURN_IF_ERROR(CheckName(name));
  RETURN_IF_ERROR(CheckWritable());
  const absl::Status status =
      client_->SendOk({.method = "DELETE", .key = KeyOf(name)}, deadline).status();
  return absl::IsNotFound(status) ? absl::OkStatus() : status;
}

absl::StatusOr<std::optional<bool>> S3Store::AskBucket(
    const std::string& question, absl::StatusOr<bool> (*parse)(std::string_view),
    const Deadline& deadline) {
  const auto answer = client_->SendOk({.method = "GET", .query = {{question, ""}}}, deadline);
  if (!answer.ok()) {
    // Not configured, not known to this service, or not for us to know.
    if (absl::IsNotFound(answer.status())) return std::optional<bool>(false);
    if (absl::IsPermissionDenied(answer.status()) || absl::IsUnimplemented(answer.status()) ||
        absl::IsInternal(answer.status())) {
      return std::optional<bool>();
    }
    return answer.status();
  }
  // A service that does not know the question takes it for a request to list the bucket.
  if (ParseS3Listing(answer->body).ok()) return std::optional<bool>();
  ASSIGN_OR_RETURN(const bool value, parse(answer->body));
  return std::optional<bool>(value);
}

std::string S3Store::Location() { return fmt::format("{}/{}", client_->where(), key_prefix_); }

absl::StatusOr<Description> S3Store::Describe(const Deadline& deadline) {
  Description description{.where = Location()};
  ListRequest any;
  any.limit = 1;
  RETURN_IF_ERROR(List(any, deadline).status());
  ASSIGN_OR_RETURN(description.versioning, AskBucket("versioning", &ParseS3Versioning, deadline));
  ASSIGN_OR_RETURN(description.object_lock, AskBucket("object-lock", &ParseS3ObjectLock, deadline));
  if (!options_.include_deleted) {
    const absl::StatusOr<bool> write_once =
        writer_.ProbeWriteOnce(KeyOf(kWriteOnceProbeName), deadline);
    if (write_once.ok()) {
      description.write_once = *write_once;
    } else if (absl::IsPermissionDenied(write_once.status())) {
      description.warnings.push_back(
          fmt::format("these credentials may only read, or not overwrite: {}",
                      base::Message(write_once.status())));
    } else {
      return write_once.status();
    }
  }
  if (description.write_once == false) {
    description.warnings.push_back(
        "the service does not refuse to overwrite an object: let one keeper only write here");
  }
  if (client_->where().starts_with("http://")) {
    description.warnings.push_back("plain http: whoever is in between can read and delay");
  }
  description.clock_skew = client_->clock_skew();
  return description;
}

absl::StatusOr<uint64_t> S3Store::Sweep(base::Duration older_than, const Deadline& deadline) {
  RETURN_IF_ERROR(CheckWritable());
  const auto old = [&](const S3Uploads::Upload& upload) {
    const std::string_view name = std::string_view(upload.key).substr(key_prefix_.size());
    if (options_.is_own_name && !options_.is_own_name(name) && !name.starts_with(kUploadProbeName))
      return false;
    // By the service's clock: ours may be ahead, and another keeper may be uploading.
    const base::Duration now = clock_.Wall() + client_->clock_skew().value_or(base::Duration(0));
    return upload.initiated.has_value() && *upload.initiated <= now - older_than;
  };
  return AbortUploads(*client_, key_prefix_, old, deadline);
}

absl::StatusOr<S3ProbeResult> S3Store::Probe(const Deadline& deadline) {
  RETURN_IF_ERROR(CheckWritable());
  const std::string whole = NewProbeName("whole"), parts = NewProbeName("parts");
  RETURN_IF_ERROR(
      base::Annotate(writer_.Put(KeyOf(whole), BytesContent(whole), deadline), "upload"));
  RETURN_IF_ERROR(base::Annotate(writer_.PutInParts(KeyOf(parts), BytesContent(parts), deadline),
                                 "multipart upload, which objects over 16 MiB need"));

  S3ProbeResult result{.features = writer_.features(), .round_trip = base::Duration::max()};
  for (const std::string& name : {whole, parts}) {
    std::string range;
    vault::StringSink sink(&range, name.size());
    const base::Duration began = clock_.Monotonic();
    absl::Status read = GetRange(name, 1, 4, sink, deadline);
    result.round_trip = std::min(result.round_trip, clock_.Monotonic() - began);
    if (read.ok() && range != name.substr(1, 4)) read = absl::DataLossError("other bytes came");
    RETURN_IF_ERROR(base::Annotate(read, "reading a range"));
  }

  // Some services take one write a second to a name, and count a deletion as one.
  const auto paced = [&](absl::FunctionRef<absl::Status()> write) {
    absl::Status status = write();
    if (!absl::IsUnavailable(status)) return status;
    sleeper_.Sleep(std::chrono::milliseconds(1100), deadline);
    return write();
  };
  const absl::Status replaced =
      paced([&] { return writer_.Replace(KeyOf(whole), BytesContent(parts), deadline); });
  result.overwrites = !absl::IsPermissionDenied(replaced) && !absl::IsAlreadyExists(replaced);
  if (result.overwrites) RETURN_IF_ERROR(base::Annotate(replaced, "replacing an object"));
  for (const std::string& name : {whole, parts}) {
    RETURN_IF_ERROR(paced([&] { return DeleteProbe(name, deadline); }));
  }

  const auto none = [](const S3Uploads::Upload&) { return false; };
  result.sweep = AbortUploads(*client_, key_prefix_, none, deadline).status();
  return result;
}

}  // namespace stores
