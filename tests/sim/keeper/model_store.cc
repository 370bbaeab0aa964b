#include "model_store.h"

#include <zstd.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace keeper_sim {
namespace {

constexpr base::Duration kListingLag = std::chrono::seconds(30);
constexpr base::Duration kSlowCall = std::chrono::milliseconds(100);
constexpr base::Duration kStalledCall = std::chrono::seconds(70);
constexpr uint64_t kStallEvery = 101;  // calls

}  // namespace

void Bucket::Flip(const std::string& name, uint64_t bit) {
  absl::StatusOr<std::string> bytes =
      stores::GetBytes(*objects_, name, stores::kReplaceBytesMax, Soon());
  CHECK(bytes.ok() && !bytes->empty());
  char& byte = (*bytes)[bit / 8 % bytes->size()];
  byte = static_cast<char>(byte ^ (1 << bit % 8));
  CHECK(objects_->Replace(name, *bytes, Soon()).ok());
  flipped_.insert(name);
  was_damaged_ = true;
}

bool Bucket::HasRecordOf(const std::string& name) const {
  return std::ranges::any_of(List(), [&](const stores::ObjectInfo& object) {
    const bool is_checkpoint = object.name.find("/checkpoints/") != std::string::npos;
    if (!is_checkpoint && object.name.find("/log/") == std::string::npos) return false;
    std::string text = stores::GetBytes(*objects_, object.name, object.bytes, Soon()).value();
    if (is_checkpoint) {
      const std::string packed = std::exchange(text, std::string(4 << 20, '\0'));
      CHECK(!ZSTD_isError(ZSTD_decompress(text.data(), text.size(), packed.data(), packed.size())));
    }
    return text.find(name) != std::string::npos;
  });
}

void Bucket::Remove(const std::string& name) {
  CHECK(objects_->Delete(name, Soon()).ok());
  flipped_.erase(name);
  changes_.erase(name);
  was_damaged_ = true;
}

void Bucket::Empty() {
  for (const stores::ObjectInfo& object : List()) Remove(object.name);
  changes_.clear();
}

void Bucket::SwapWith(Bucket& other) {
  std::swap(objects_, other.objects_);
  std::swap(changes_, other.changes_);
  std::swap(flipped_, other.flipped_);
  // Each may now lack what it had confirmed.
  was_damaged_ = other.was_damaged_ = true;
}

std::vector<stores::ObjectInfo> Bucket::List() const {
  auto listed = objects_->List({.limit = stores::kListLimitMax}, Soon());
  CHECK(listed.ok() && listed->size() < stores::kListLimitMax);
  return *std::move(listed);
}

bool Bucket::Has(const std::string& name) const { return objects_->Stat(name, Soon()).ok(); }

uint64_t Bucket::UsedBytes() const {
  uint64_t used = 0;
  for (const stores::ObjectInfo& object : List()) used += object.bytes;
  return used;
}

absl::Status BucketView::Reach(uint64_t bytes) {
  RETURN_IF_ERROR(options_.gate());
  if (faults().down) return absl::UnavailableError("the store is down");
  if (const std::optional<StoreLink>& link = bucket_.link;
      link.has_value() && options_.sees_faults && options_.may_take_time()) {
    bucket_.time_.Advance(link->latency +
                          std::chrono::microseconds(bytes * 1'000'000 / link->bytes_per_second));
  }
  if (faults().slow && options_.may_take_time()) {
    bucket_.time_.Advance(++bucket_.slow_calls_ % kStallEvery == 0 ? kStalledCall : kSlowCall);
  }
  return absl::OkStatus();
}

absl::Status BucketView::Store(std::string_view name, uint64_t bytes,
                               const std::function<absl::Status()>& write) {
  RETURN_IF_ERROR(Reach(bytes));
  const std::optional<uint64_t> capacity = faults().capacity_bytes;
  if (faults().full || (capacity.has_value() && bucket_.UsedBytes() + bytes > *capacity)) {
    return absl::ResourceExhaustedError("the store is full");
  }
  if (faults().lying && traits().remote)
    return absl::UnavailableError("the upload was not confirmed");
  if (faults().lying) return absl::OkStatus();
  const std::string key(name);
  const bool is_new = !bucket_.Has(key);
  RETURN_IF_ERROR(write());
  bucket_.flipped_.erase(key);
  if (is_new) bucket_.changes_[key] = {.at = bucket_.time_.Monotonic()};
  // The process may die before it hears of its success.
  return options_.gate();
}

absl::Status BucketView::Put(std::string_view name, const stores::Content& content,
                             const stores::Deadline& deadline) {
  return Store(name, content.bytes(),
               [&] { return bucket_.objects_->Put(name, content, deadline); });
}

absl::Status BucketView::Replace(std::string_view name, std::string_view bytes,
                                 const stores::Deadline& deadline) {
  return Store(name, bytes.size(),
               [&] { return bucket_.objects_->Replace(name, bytes, deadline); });
}

absl::Status BucketView::Get(std::string_view name, uint64_t offset, uint64_t length,
                             vault::Sink& sink, const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  return bucket_.objects_->Get(name, offset, length, sink, deadline);
}

absl::StatusOr<uint64_t> BucketView::Stat(std::string_view name, const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  return bucket_.objects_->Stat(name, deadline);
}

absl::StatusOr<std::vector<stores::ObjectInfo>> BucketView::List(const stores::ListRequest& request,
                                                                 const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  if (!faults().late) return bucket_.objects_->List(request, deadline);

  stores::ListRequest whole = request;
  whole.limit = stores::kListLimitMax;
  ASSIGN_OR_RETURN(std::vector<stores::ObjectInfo> listed, bucket_.objects_->List(whole, deadline));
  for (const auto& [name, change] : bucket_.changes_) {
    const bool in_range = name.starts_with(request.prefix) && name > request.after;
    if (!in_range || bucket_.time_.Monotonic() - change.at >= kListingLag) continue;
    if (change.deleted) {
      listed.push_back({.name = name, .bytes = change.bytes});
    } else {
      const std::string& hidden = name;
      std::erase_if(listed, [&](const stores::ObjectInfo& one) { return one.name == hidden; });
    }
  }
  std::ranges::sort(listed, {}, &stores::ObjectInfo::name);
  if (listed.size() > request.limit) listed.resize(request.limit);
  return listed;
}

absl::Status BucketView::Delete(std::string_view name, const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  const absl::StatusOr<uint64_t> bytes = bucket_.objects_->Stat(name, deadline);
  RETURN_IF_ERROR(bucket_.objects_->Delete(name, deadline));
  if (!bytes.ok()) return absl::OkStatus();
  const std::string key(name);
  bucket_.flipped_.erase(key);
  bucket_.changes_[key] = {.at = bucket_.time_.Monotonic(), .deleted = true, .bytes = *bytes};
  ++bucket_.deletions_;
  return options_.gate();
}

absl::StatusOr<stores::Description> BucketView::Describe(const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  ASSIGN_OR_RETURN(stores::Description description, bucket_.objects_->Describe(deadline));
  if (options_.own_clock != nullptr) {
    description.clock_skew = bucket_.time_.Wall() - options_.own_clock->Wall();
  }
  if (const std::optional<uint64_t> capacity = faults().capacity_bytes; capacity.has_value()) {
    description.free_bytes = *capacity - std::min(*capacity, bucket_.UsedBytes());
  }
  return description;
}

absl::StatusOr<uint64_t> BucketView::Sweep(base::Duration older_than,
                                           const stores::Deadline& deadline) {
  RETURN_IF_ERROR(Reach());
  return bucket_.objects_->Sweep(older_than, deadline);
}

}  // namespace keeper_sim
