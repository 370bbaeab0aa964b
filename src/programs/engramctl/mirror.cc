#include "mirror.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/sha256.h"
#include "base/status.h"
#include "client/watch.h"
#include "kv_requests.h"
#include "proto/kv.pb.h"
#include "proto/rpc.pb.h"
#include "text.h"

namespace engramctl {
namespace {

constexpr int64_t kPageKeys = 1000;
constexpr size_t kOpOverheadBytes = 8;
constexpr base::Duration kCompactionToldWithin = std::chrono::minutes(1);
constexpr std::string_view kLostTrack =
    "the source was restored or replaced, or has compacted changes that were not mirrored yet";
constexpr std::string_view kPositionName("\0engram-mirror/", 15);

bool IsPositionKey(std::string_view key) {
  return key.substr(0, kPositionName.size()) == kPositionName;
}

bool HasTooManyOperations(const absl::Status& status) {
  return base::Message(status) == "etcdserver: too many operations in txn request";
}

// For the server, or for gRPC on either side.
bool IsTooLarge(const absl::Status& status) {
  return base::Message(status) == "etcdserver: request is too large" ||
         (absl::IsResourceExhausted(status) && !base::Message(status).starts_with("etcdserver: "));
}

// Calls `each` for the keys under `prefix` as of one revision (0: the newest), except positions.
absl::Status Scan(client::Client& client, std::string_view prefix, int64_t revision,
                  absl::FunctionRef<absl::Status(const mvccpb::KeyValue&)> each) {
  const KeyRange range = PrefixRange(prefix);
  pb::RangeRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_limit(kPageKeys);
  request.set_revision(revision);
  for (;;) {
    ASSIGN_OR_RETURN(const pb::RangeResponse response, client.Call(client::kRange, request));
    if (request.revision() == 0) request.set_revision(response.header().revision());
    for (const mvccpb::KeyValue& kv : response.kvs()) {
      if (!IsPositionKey(kv.key())) RETURN_IF_ERROR(each(kv));
    }
    if (!response.more() || response.kvs_size() == 0) return absl::OkStatus();
    request.set_key(response.kvs(response.kvs_size() - 1).key() + '\0');
  }
}

}  // namespace

void KeysDigest::Put(const mvccpb::KeyValue& kv) {
  const base::Digest digest = base::Sha256(
      fmt::format("{} {} {}{}", kv.mod_revision(), kv.key().size(), kv.key(), kv.value()));
  uint64_t hash = 0;
  for (size_t i = 0; i < sizeof hash; ++i) hash = hash << 8 | digest[i];
  sum_ += hash - std::exchange(hashes_[kv.key()], hash);
}

void KeysDigest::Delete(const std::string& key) {
  if (const auto had = hashes_.extract(key); !had.empty()) sum_ -= had.mapped();
}

std::string Mirror::DestinationKey(std::string_view key) const {
  return options_.destination_prefix + std::string(key.substr(options_.prefix.size()));
}

// Several sources and prefixes may be mirrored into one prefix.
std::string Mirror::PositionKey() const {
  return fmt::format("{}{}{}{:x} {}", kPositionName, options_.destination_prefix, '\0', cluster_id_,
                     options_.prefix);
}

absl::Status Mirror::ReadPosition() {
  // Release 0.3 named it after the destination prefix alone.
  for (const std::string& key :
       {PositionKey(), std::string(kPositionName) + options_.destination_prefix}) {
    pb::RangeRequest request;
    request.set_key(key);
    ASSIGN_OR_RETURN(const pb::RangeResponse response, destination_.Call(client::kRange, request));
    if (response.kvs_size() == 0) continue;
    MirrorPosition found;
    if (!ParsePosition(response.kvs(0).value(), &found)) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "key {} of the destination holds no mirror position: {}", Quote(key),
                              Quote(response.kvs(0).value()));
    }
    if (found.cluster_id == cluster_id_ && found.prefix == options_.prefix) position_ = found;
    break;
  }
  return absl::OkStatus();
}

void Mirror::WorkWithoutPosition() {
  keeps_position_ = false;
  warn_(
      "the destination does not permit to keep the mirror's position, so it will miss what is "
      "deleted while it is stopped");
}

absl::Status Mirror::Run(const std::function<void(std::string_view)>& warn) {
  warn_ = warn;
  if (options_.start_revision > 0) {
    position_.revision = options_.start_revision - 1;
    return Follow();
  }
  RETURN_IF_ERROR(SourceRevision().status());
  if (const absl::Status read = ReadPosition(); absl::IsPermissionDenied(read)) {
    WorkWithoutPosition();
  } else {
    RETURN_IF_ERROR(read);
  }
  ASSIGN_OR_RETURN(const int64_t continued, FindContinuation());
  if (continued == 0 && position_.revision > 0)
    warn_(fmt::format("{}, so the mirror copies it again and deletes nothing", kLostTrack));
  ASSIGN_OR_RETURN(int64_t continues_at, SourceRevision());
  RETURN_IF_ERROR(Copy(continues_at, continued > 0 ? std::move(*keys_) : KeysDigest()));
  while (continues_at > 0) {
    RETURN_IF_ERROR(Commit({}, continues_at));
    RETURN_IF_ERROR(Follow());
    ASSIGN_OR_RETURN(continues_at, FindContinuation());
  }
  // The destination may have taken over meanwhile, so only a person may have it overwritten.
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "{}: start the mirror again to copy it over the destination", kLostTrack);
}

absl::StatusOr<int64_t> Mirror::FindContinuation() {
  for (int64_t revision = position_.revision; revision > 0;) {
    keys_.emplace();
    const auto read = Scan(source_, options_.prefix, revision, [&](const mvccpb::KeyValue& kv) {
      keys_->Put(kv);
      return absl::OkStatus();
    });
    if (read.ok())
      return position_.digest.value_or(keys_->value()) == keys_->value() ? revision : 0;
    if (!absl::IsOutOfRange(read)) return read;
    if (!position_.digest.has_value()) break;
    // What was compacted may have changed nothing under the prefix.
    ASSIGN_OR_RETURN(revision, CompactionAfter(revision));
  }
  return 0;
}

absl::StatusOr<int64_t> Mirror::CompactionAfter(int64_t revision) {
  ASSIGN_OR_RETURN(const int64_t newest, SourceRevision());
  if (revision >= newest) return 0;
  const KeyRange range = PrefixRange(options_.prefix);
  const auto watcher = client::Watcher::Create(source_, /*require_leader=*/true);
  watcher->Add({.key = range.key, .range_end = range.end, .start_revision = revision});
  pb::WatchResponse response;
  int watch = 0;
  RETURN_IF_ERROR(watcher->NextWithin(&response, &watch, kCompactionToldWithin));
  return response.compact_revision();
}

absl::StatusOr<int64_t> Mirror::SourceRevision() {
  pb::RangeRequest probe;
  probe.set_key(PrefixRange(options_.prefix).key);
  probe.set_count_only(true);
  ASSIGN_OR_RETURN(const pb::RangeResponse response, source_.Call(client::kRange, probe));
  cluster_id_ = response.header().cluster_id();
  return response.header().revision();
}

absl::Status Mirror::Copy(int64_t revision, KeysDigest mirrored) {
  std::unordered_map<std::string, base::Digest> held;
  const auto read = Scan(destination_, options_.destination_prefix, 0, [&](const auto& kv) {
    held[kv.key()] = base::Sha256(kv.value());
    return absl::OkStatus();
  });
  if (!absl::IsPermissionDenied(read)) RETURN_IF_ERROR(read);

  keys_.emplace();
  std::vector<pb::RequestOp> ops;
  RETURN_IF_ERROR(Scan(source_, options_.prefix, revision, [&](const mvccpb::KeyValue& kv) {
    keys_->Put(kv);
    mirrored.Delete(kv.key());
    const auto there = held.extract(DestinationKey(kv.key()));
    if (!there.empty() && there.mapped() == base::Sha256(kv.value())) return absl::OkStatus();
    pb::PutRequest& put = *ops.emplace_back().mutable_request_put();
    put.set_key(DestinationKey(kv.key()));
    put.set_value(kv.value());
    return ops.size() < options_.txn_ops_max ? absl::OkStatus() : Commit(std::exchange(ops, {}), 0);
  }));
  for (const auto& [deleted, hash] : mirrored.hashes()) {
    held.erase(DestinationKey(deleted));
    ops.emplace_back().mutable_request_delete_range()->set_key(DestinationKey(deleted));
  }
  if (!held.empty()) {
    warn_(fmt::format("the mirror keeps the keys of the destination that the source lacks: {}",
                      held.size()));
  }
  return Commit(std::move(ops), 0);
}

absl::Status Mirror::Follow() {
  const KeyRange range = PrefixRange(options_.prefix);
  const bool can_compare = keys_.has_value();
  bool interrupted = false;
  std::unique_ptr<client::Watcher> watcher;
  watcher = client::Watcher::Create(source_, /*require_leader=*/true, [&](const absl::Status&) {
    interrupted = can_compare;  // the source may come back with another history
    if (interrupted) watcher->Stop();
  });
  watcher->Add(
      {.key = range.key, .range_end = range.end, .start_revision = position_.revision + 1});
  for (;;) {
    pb::WatchResponse response;
    int watch = 0;
    const absl::Status next = watcher->Next(&response, &watch);
    if (interrupted) return absl::OkStatus();
    RETURN_IF_ERROR(next);
    if (response.header().cluster_id() != 0) cluster_id_ = response.header().cluster_id();
    if (response.compact_revision() != 0) {
      if (can_compare) return absl::OkStatus();
      return absl::OutOfRangeError("etcdserver: mvcc: required revision has been compacted");
    }
    if (response.canceled()) return absl::InternalError(response.cancel_reason());
    RETURN_IF_ERROR(Apply(response));
  }
}

// One transaction per source revision, as far as its size allows.
absl::Status Mirror::Apply(const pb::WatchResponse& response) {
  std::vector<pb::RequestOp> ops;
  int64_t revision = 0;
  for (const mvccpb::Event& event : response.events()) {
    if (revision != 0 && event.kv().mod_revision() != revision) {
      RETURN_IF_ERROR(Commit(std::exchange(ops, {}), revision));
    }
    revision = event.kv().mod_revision();
    if (IsPositionKey(event.kv().key())) continue;
    pb::RequestOp& op = ops.emplace_back();
    if (event.type() == mvccpb::Event::PUT) {
      op.mutable_request_put()->set_key(DestinationKey(event.kv().key()));
      op.mutable_request_put()->set_value(event.kv().value());
      if (keys_.has_value()) keys_->Put(event.kv());
    } else {
      op.mutable_request_delete_range()->set_key(DestinationKey(event.kv().key()));
      if (keys_.has_value()) keys_->Delete(event.kv().key());
    }
  }
  return revision == 0 ? absl::OkStatus() : Commit(std::move(ops), revision);
}

absl::Status Mirror::Commit(std::vector<pb::RequestOp> ops, int64_t revision) {
  const auto changes = static_cast<int64_t>(ops.size());
  if (revision != 0) {
    position_ = {.cluster_id = cluster_id_, .revision = revision, .prefix = options_.prefix};
    if (keys_.has_value()) position_.digest = keys_->value();
  }
  bool has_position = revision != 0 && keeps_position_;  // as the last operation
  if (has_position) {
    pb::PutRequest& put = *ops.emplace_back().mutable_request_put();
    put.set_key(PositionKey());
    put.set_value(FormatPosition(position_));
  }
  for (size_t sent = 0; sent < ops.size();) {
    pb::TxnRequest request;
    size_t end = sent;
    size_t bytes = 0;
    do {  // one operation always goes, whatever the limits
      const size_t more = ops[end].ByteSizeLong() + kOpOverheadBytes;
      if (end > sent && bytes + more > options_.txn_bytes_max) break;
      bytes += more;
      *request.add_success() = ops[end];
    } while (++end < ops.size() && end - sent < options_.txn_ops_max);

    const absl::StatusOr<pb::TxnResponse> response = destination_.Call(client::kTxn, request);
    if (has_position && end == ops.size() && absl::IsPermissionDenied(response.status())) {
      WorkWithoutPosition();
      has_position = false;
      ops.pop_back();
      continue;
    }
    if (end - sent > 1 && HasTooManyOperations(response.status())) {
      options_.txn_ops_max = (end - sent) / 2;
      continue;
    }
    if (end - sent > 1 && IsTooLarge(response.status())) {
      options_.txn_bytes_max = bytes / 2;
      continue;
    }
    RETURN_IF_ERROR(response.status());
    sent = end;
  }
  mirrored_ += changes;
  return absl::OkStatus();
}

}  // namespace engramctl
