#include "mirror.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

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

// Calls `page` for each page of the keys under `prefix` as of one revision, which it returns.
template <typename Page>
absl::StatusOr<int64_t> Scan(client::Client& client, std::string_view prefix, int64_t revision,
                             const Page& page) {
  const KeyRange range = PrefixRange(prefix);
  pb::RangeRequest request;
  request.set_key(range.key);
  request.set_range_end(range.end);
  request.set_limit(kPageKeys);
  request.set_revision(revision);
  for (;;) {
    ASSIGN_OR_RETURN(const pb::RangeResponse response, client.Call(client::kRange, request));
    if (request.revision() == 0) request.set_revision(response.header().revision());
    RETURN_IF_ERROR(page(response));
    if (!response.more() || response.kvs_size() == 0) return request.revision();
    request.set_key(response.kvs(response.kvs_size() - 1).key() + '\0');
  }
}

}  // namespace

std::string Mirror::DestinationKey(std::string_view key) const {
  return options_.destination_prefix + std::string(key.substr(options_.prefix.size()));
}

std::string Mirror::PositionKey() const {
  return std::string(kPositionName) + options_.destination_prefix;
}

absl::StatusOr<MirrorPosition> Mirror::ReadPosition() {
  pb::RangeRequest request;
  request.set_key(PositionKey());
  ASSIGN_OR_RETURN(const pb::RangeResponse response, destination_.Call(client::kRange, request));
  MirrorPosition position;
  if (response.kvs_size() > 0 && !ParsePosition(response.kvs(0).value(), &position)) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "key {} of the destination holds no mirror position: {}",
                            Quote(PositionKey()), Quote(response.kvs(0).value()));
  }
  // The transaction that stored the position could not name its own revision.
  if (response.kvs_size() > 0)
    position.written.Add(response.header().cluster_id(), response.kvs(0).mod_revision());
  return position;
}

void Mirror::WorkWithoutPosition() {
  keeps_position_ = false;
  warn_(
      "the destination does not permit to keep the mirror's position; a restart will copy "
      "everything again");
}

absl::Status Mirror::Run(const std::function<void(std::string_view)>& warn) {
  warn_ = warn;
  if (options_.start_revision > 0) {
    revision_ = options_.start_revision - 1;
  } else {
    const absl::StatusOr<MirrorPosition> position = ReadPosition();
    if (absl::IsPermissionDenied(position.status())) {
      WorkWithoutPosition();
    } else if (!position.ok()) {
      return position.status();
    } else if (position->prefix == options_.prefix) {
      cluster_id_ = position->cluster_id;
      revision_ = position->revision;
      written_ = position->written;
    }
    RETURN_IF_ERROR(Align());
  }
  for (;;) {
    RETURN_IF_ERROR(Follow());
    RETURN_IF_ERROR(Align());
  }
}

absl::Status Mirror::Align() {
  constexpr std::string_view kOtherHistory =
      "the destination is not what the mirror had made of this source, which may have been "
      "restored or replaced. The mirror has copied the source again, and deleted nothing";
  pb::RangeRequest probe;
  probe.set_key(PrefixRange(options_.prefix).key);
  probe.set_count_only(true);
  ASSIGN_OR_RETURN(const pb::RangeResponse source, source_.Call(client::kRange, probe));
  const bool is_other = revision_ > 0 && (cluster_id_ != source.header().cluster_id() ||
                                          revision_ > source.header().revision());
  cluster_id_ = source.header().cluster_id();
  if (is_other) {
    revision_ = 0;
    written_ = {};
  }

  const int64_t last_own = written_.runs.empty() ? 0 : written_.runs.back().last;
  std::optional<HeldKeys> held;
  absl::StatusOr<Comparison> found;
  for (bool again = true; again;) {
    if (revision_ > 0) {
      ASSIGN_OR_RETURN(held, ReadDestination());
    }
    HeldKeys none;
    found = Copy(compacted_ ? 0 : revision_, held.has_value() ? &*held : &none);
    again = absl::IsOutOfRange(found.status()) && !std::exchange(compacted_, true);
  }
  RETURN_IF_ERROR(found.status());

  const bool missed_changes = std::exchange(compacted_, false);
  const bool may_delete = missed_changes && found->confirmed && !found->contradicted;
  bool doubtful = held.has_value() && found->contradicted;
  int64_t kept = 0;
  for (const auto& [key, surplus] : std::move(held).value_or(HeldKeys())) {
    if (surplus.own && may_delete) {
      RETURN_IF_ERROR(DeleteUnlessChanged(key, surplus.mod_revision));
      continue;
    }
    ++kept;
    doubtful |= surplus.own;
  }
  // What it wrote before may be the only copy of another history.
  if (doubtful) {
    std::erase_if(written_.runs,
                  [last_own](OwnRevisions::Run run) { return run.last <= last_own; });
    for (OwnRevisions::Run& run : written_.runs) run.first = std::max(run.first, last_own + 1);
  }
  RETURN_IF_ERROR(Commit({}, found->revision));

  if (missed_changes && kept > 0) {
    warn_(fmt::format(
        "the source has compacted changes that were not mirrored yet. The destination keeps {} "
        "keys that the source lacks, because the mirror cannot tell that they came from there",
        kept));
  } else if (is_other || doubtful) {
    warn_(kOtherHistory);
  }
  return absl::OkStatus();
}

absl::StatusOr<std::optional<Mirror::HeldKeys>> Mirror::ReadDestination() {
  HeldKeys held;
  const absl::Status read =
      Scan(destination_, options_.destination_prefix, 0, [&](const pb::RangeResponse& page) {
        for (const mvccpb::KeyValue& kv : page.kvs()) {
          if (IsPositionKey(kv.key())) continue;
          held[kv.key()] = {.value_hash = std::hash<std::string>()(kv.value()),
                            .mod_revision = kv.mod_revision(),
                            .own = written_.Has(kv.mod_revision())};
        }
        return absl::OkStatus();
      }).status();
  if (absl::IsPermissionDenied(read)) return std::optional<HeldKeys>();
  RETURN_IF_ERROR(read);
  return std::optional(std::move(held));
}

absl::StatusOr<Mirror::Comparison> Mirror::Copy(int64_t revision, HeldKeys* held) {
  Comparison found;
  const auto copy_page = [&](const pb::RangeResponse& page) {
    std::vector<pb::RequestOp> ops;
    for (const mvccpb::KeyValue& kv : page.kvs()) {
      if (IsPositionKey(kv.key())) continue;
      std::string key = DestinationKey(kv.key());
      const HeldKeys::node_type there = held->extract(key);
      const bool equal =
          !there.empty() && there.mapped().value_hash == std::hash<std::string>()(kv.value());
      if (there.empty()) {
        found.contradicted |= kv.create_revision() <= revision_;
      } else if (kv.mod_revision() <= revision_) {
        found.confirmed |= equal;
        found.contradicted |= !equal && there.mapped().own;
      }
      if (equal) continue;
      pb::PutRequest& put = *ops.emplace_back().mutable_request_put();
      put.set_key(std::move(key));
      put.set_value(kv.value());
    }
    return Commit(std::move(ops), 0);
  };
  ASSIGN_OR_RETURN(found.revision, Scan(source_, options_.prefix, revision, copy_page));
  return found;
}

absl::Status Mirror::DeleteUnlessChanged(const std::string& key, int64_t mod_revision) {
  pb::TxnRequest request;
  pb::Compare& unchanged = *request.add_compare();
  unchanged.set_key(key);
  unchanged.set_target(pb::Compare::MOD);
  unchanged.set_mod_revision(mod_revision);
  request.add_success()->mutable_request_delete_range()->set_key(key);
  ASSIGN_OR_RETURN(const pb::TxnResponse response, destination_.Call(client::kTxn, request));
  if (response.succeeded()) ++mirrored_;
  return absl::OkStatus();
}

absl::Status Mirror::Follow() {
  const KeyRange range = PrefixRange(options_.prefix);
  bool interrupted = false;
  std::unique_ptr<client::Watcher> watcher;
  watcher = client::Watcher::Create(source_, /*require_leader=*/true, [&](const absl::Status&) {
    // The source may come back with another history. Only a whole copy can be compared with it.
    interrupted = keeps_position_ && options_.start_revision <= 0;
    if (interrupted) watcher->Stop();
  });
  watcher->Add({.key = range.key, .range_end = range.end, .start_revision = revision_ + 1});
  for (;;) {
    pb::WatchResponse response;
    int watch = 0;
    const absl::Status next = watcher->Next(&response, &watch);
    if (interrupted) return absl::OkStatus();
    RETURN_IF_ERROR(next);
    cluster_id_ =
        response.header().cluster_id() == 0 ? cluster_id_ : response.header().cluster_id();
    compacted_ = response.compact_revision() != 0;
    if (compacted_) return absl::OkStatus();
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
    } else {
      op.mutable_request_delete_range()->set_key(DestinationKey(event.kv().key()));
    }
  }
  return revision == 0 ? absl::OkStatus() : Commit(std::move(ops), revision);
}

absl::Status Mirror::Commit(std::vector<pb::RequestOp> ops, int64_t revision) {
  const auto changes = static_cast<int64_t>(ops.size());
  bool has_position = revision != 0 && keeps_position_;  // as the last operation
  if (has_position) {
    pb::PutRequest& put = *ops.emplace_back().mutable_request_put();
    put.set_key(PositionKey());
    put.set_value(FormatPosition({.cluster_id = cluster_id_,
                                  .revision = revision,
                                  .prefix = options_.prefix,
                                  .written = written_}));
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
    // Without a put, it may have changed nothing, and the revision is then somebody else's.
    if (std::ranges::any_of(request.success(), &pb::RequestOp::has_request_put))
      written_.Add(response->header().cluster_id(), response->header().revision());
  }
  mirrored_ += changes;
  if (revision != 0) revision_ = revision;
  return absl::OkStatus();
}

}  // namespace engramctl
