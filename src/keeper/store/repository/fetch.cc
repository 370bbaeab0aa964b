#include "repository/fetch.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/sidecars.h"
#include "repository/blocks.h"
#include "stores/object_source.h"
#include "vault/seal.h"

namespace repository {
namespace {

constexpr size_t kPieceBytes = stores::ReadAhead::kRequestBytesMax;
// Time for a request that hangs to be repeated on another connection.
constexpr base::Duration kPatience = std::chrono::seconds(20);

// Remembers an error of the destination, which is no fault of the store that was being read.
class WatchedSink final : public vault::Sink {
 public:
  explicit WatchedSink(vault::Sink& to) : to_(to) {}
  absl::Status Write(std::string_view data) override { return failure_ = to_.Write(data); }
  absl::Status Finish() override { return failure_ = to_.Finish(); }
  const absl::Status& failure() const { return failure_; }

 private:
  vault::Sink& to_;
  absl::Status failure_;
};

}  // namespace

Fetcher::Fetcher(base::Clock& clock, const std::vector<ledger::ReadableStore>& stores,
                 std::vector<vault::Identity> identities, Reload reload,
                 std::function<void(const std::string&)> warn)
    : clock_(clock),
      stores_(clock, stores),
      impatient_(clock, std::span(stores).first(stores.empty() ? 0 : stores.size() - 1), kPatience),
      identities_(std::move(identities)),
      reload_(std::move(reload)),
      warn_(std::move(warn)) {}

absl::Status Fetcher::FetchFrom(const ledger::ReadableStore& from, const catalog::Object& object,
                                const catalog::Extent& extent, vault::Sink& to, bool* wrong_key) {
  const stores::Deadline deadline = stores::Deadline::ForBytes(clock_, object.stored_bytes);
  // A roll-up that is too short fails the read itself.
  if (extent.name == object.name || !from.store->traits().remote) {
    RETURN_IF_ERROR(ledger::CheckExtent(clock_, from, object, extent, false));
  }
  if (object.IsBlock()) {
    ASSIGN_OR_RETURN(const std::string bytes, ReadBlock(*from.store, object, extent, deadline));
    const absl::StatusOr<std::string> joined = JoinBlock(object, bytes, identities_);
    *wrong_key = absl::IsPermissionDenied(joined.status());
    RETURN_IF_ERROR(joined.status());
    RETURN_IF_ERROR(to.Write(*joined));
    return to.Finish();
  }

  vault::OpeningOptions options{.encrypted = !object.recipients.empty(),
                                .plain_bytes_max = object.plain_bytes};
  options.plain_sha256.emplace();
  options.stored_sha256.emplace();
  if (!base::ParseDigest(object.plain_sha256, &*options.plain_sha256) ||
      !base::ParseDigest(object.stored_sha256, &*options.stored_sha256)) {
    return absl::DataLossError("it has no recorded checksums");
  }
  if (object.kind == catalog::Kind::kFull && !hashes_plain_snapshots_) options.plain_sha256.reset();
  stores::ObjectSource source(*from.store, extent.name, object.stored_bytes, deadline,
                              stores::ReadAhead::PieceBytesOf(object.stored_bytes), extent.offset);
  const auto opening = vault::OpeningSource::Open(options, identities_, source);
  if (absl::IsPermissionDenied(opening.status())) {
    // A header in which a bit fell looks like one that was made for others.
    RETURN_IF_ERROR(ledger::CheckExtent(clock_, from, object, extent, true));
    *wrong_key = true;
  }
  RETURN_IF_ERROR(opening.status());
  RETURN_IF_ERROR((*opening)->CopyTo(to));
  if ((*opening)->plain_bytes() != object.plain_bytes) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "it unpacks to {} bytes where {} were recorded",
                            (*opening)->plain_bytes(), object.plain_bytes);
  }
  return to.Finish();
}

Fetcher::Attempt Fetcher::FetchAsStated(
    const catalog::Object& object,
    absl::FunctionRef<absl::StatusOr<std::unique_ptr<vault::Sink>>()> make) {
  Expect(object);
  Attempt attempt{
      .status = base::MakeStatus(absl::StatusCode::kNotFound,
                                 "{}: it is in none of the stores that can be read", object.name),
      .missing = true,
      .bad_copies = {}};
  bool wrong_key = false;
  absl::Status own_failure;
  const auto fetch = [&](const ledger::ReadableStore& store, const catalog::Extent& extent) {
    const absl::StatusOr<std::unique_ptr<vault::Sink>> sink = make();
    if (!sink.ok()) return own_failure = sink.status();
    WatchedSink watched(**sink);
    absl::Status status = FetchFrom(store, object, extent, watched, &wrong_key);
    own_failure = watched.failure();
    return status;
  };
  const size_t impatient = impatient_.readable().size();
  std::vector<const ledger::ReadableStore*> order;
  for (size_t at = 0; at < stores_.readable().size(); ++at)
    order.push_back(&(at < impatient ? impatient_ : stores_).readable()[at]);
  for (size_t at = 0; at < order.size(); ++at) {
    const ledger::ReadableStore& store = *order[at];
    if (!object.stores.contains(store.name) && !object.damaged.contains(store.name)) continue;
    const std::vector<catalog::Extent> extents = ledger::ExtentsOf(object, store.name);
    wrong_key = false;
    absl::Status status = fetch(store, extents[0]);
    if (!own_failure.ok()) return {.status = own_failure};
    const bool lacks = absl::IsNotFound(status);
    attempt.missing = lacks || (attempt.missing && !attempt.bad_copies.empty());
    // A store that lets nobody in is no question of the identities.
    if (absl::IsPermissionDenied(status) && !wrong_key) {
      status = absl::UnavailableError(status.message());
    }
    if (lacks || absl::IsOutOfRange(status)) status = absl::DataLossError(status.message());
    attempt.status = base::Annotate(status, fmt::format("{} in store {}", object.name, store.name));
    // A wrong key is wrong for every copy.
    if (status.ok() || wrong_key) return attempt;
    attempt.bad_copies.push_back({object.name, store.name, status});
    if (at < impatient && impatient_.GaveUp(at)) order.push_back(&stores_.readable()[at]);
    for (size_t i = 1; i < extents.size() && ledger::IsDamage(status); ++i) {
      const bool fetched = fetch(store, extents[i]).ok();
      if (!own_failure.ok()) return {.status = own_failure};
      if (!fetched) continue;
      attempt.status = absl::OkStatus();
      return attempt;
    }
  }
  return attempt;
}

absl::StatusOr<catalog::Object> Fetcher::StatedNow(const catalog::Object& object,
                                                   uint64_t reloads) {
  const std::lock_guard lock(reload_mutex_);
  if (reloads_ == reloads) {
    ASSIGN_OR_RETURN(ledger::Catalog now, reload_());
    stated_.clear();
    for (catalog::Object& stated : now.inventory.objects) {
      std::string name = stated.FirstName();
      stated_.insert_or_assign(std::move(name), std::move(stated));
    }
    ++reloads_;
  }
  const auto at = stated_.find(object.FirstName());
  return at == stated_.end() ? object : at->second;
}

absl::Status Fetcher::Fetch(
    const catalog::Object& object,
    absl::FunctionRef<absl::StatusOr<std::unique_ptr<vault::Sink>>()> make) {
  catalog::Object stated = object;
  uint64_t reloads = 0;
  {
    const std::lock_guard lock(reload_mutex_);
    reloads = reloads_;
    const auto at = stated_.find(object.FirstName());
    if (at != stated_.end()) stated = at->second;
  }
  Attempt attempt = FetchAsStated(stated, make);
  if (attempt.missing && reload_) {
    const auto now = StatedNow(stated, reloads);
    if (!now.ok()) {
      // Then what was found stands.
      attempt.status = base::Annotate(
          attempt.status,
          fmt::format("whether it was moved cannot be told ({})", base::Message(now.status())));
    } else if (now->pruned && !attempt.status.ok()) {
      return base::MakeStatus(absl::StatusCode::kAborted,
                              "{}: retention deleted it while this ran: run the command again",
                              object.name);
    } else if (now->name != stated.name || now->held != stated.held ||
               now->stores != stated.stores) {
      attempt.bad_copies.clear();
      if (!attempt.status.ok()) attempt = FetchAsStated(*now, make);
    }
  }
  const std::lock_guard lock(mutex_);
  for (BadCopy& bad : attempt.bad_copies) bad_copies_.push_back(std::move(bad));
  return attempt.status;
}

absl::StatusOr<std::string> Fetcher::FetchBytes(const catalog::Object& object) {
  std::string bytes;
  RETURN_IF_ERROR(Fetch(object, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
    bytes.clear();
    return std::make_unique<vault::StringSink>(&bytes, object.plain_bytes);
  }));
  return bytes;
}

absl::StatusOr<ledger::Catalog> Fetcher::LoadCatalog() {
  if (!reload_) return absl::FailedPreconditionError("the catalog cannot be loaded again");
  const std::lock_guard lock(reload_mutex_);
  return reload_();
}

absl::Status Fetcher::OpenBlock(const std::string& name, ledger::Catalog* known) const {
  return ledger::OpenBlocks(
      stores_.readable(), [this] { return stores::Deadline::ForBytes(clock_, kPieceBytes); },
      [&](const catalog::Object& block) { return block.name == name; }, known);
}

std::vector<BadCopy> Fetcher::bad_copies() const {
  const std::lock_guard lock(mutex_);
  return bad_copies_;
}

}  // namespace repository
