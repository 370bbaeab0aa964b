// Verifying the pages of an open db: when it opens, on each read, and in the scrub.
#include <algorithm>
#include <array>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/errno_status.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "bolt/damage.h"
#include "bolt/store.h"

namespace bolt::internal {
namespace {

// `value` and the byte before it lie in page `id`.
absl::Status VerifySmallValue(const PageSource& source, PageId id, std::string_view value) {
  const auto offset = static_cast<uint64_t>(value.data() - source.data);
  const size_t key_bytes = std::min(VerifiedValues::kKeyBytesMax, offset - id * source.page_bytes);
  // Before the page is verified, so that a change in between is not remembered as intact.
  const VerifiedValues::Value seen{
      .offset = offset,
      .bytes = static_cast<uint32_t>(value.size()),
      .page_sum = source.sums->at(id),
      .sum = base::Crc32c(0, {value.data() - key_bytes, key_bytes + value.size()})};
  VerifiedValues& verified = source.store->verified_values();
  if (verified.Contains(seen)) return absl::OkStatus();
  RETURN_IF_ERROR(source.VerifyPages(id, 1));
  verified.Add(seen);
  return absl::OkStatus();
}

// Fills `out` from the device. Returns false if a sector cannot be read.
absl::StatusOr<bool> ReadStored(const base::File& file, uint64_t offset, std::span<char> out) {
  const absl::Status read = base::ReadFromDevice(file, offset, out.data(), out.size()).status();
  if (!base::kDeviceError.IsOn(read)) RETURN_IF_ERROR(read);
  return read.ok();
}

// Finding out what a page held takes a read of the whole db, for which the callers would wait.
std::string TextOfDamageAt(const PageSource& source, PageId id, DescribePage describe) {
  constexpr uint64_t kSurveyedBytesMax = 128 << 20;
  if (source.page_count * source.page_bytes <= kSurveyedBytesMax) {
    return DamageText(
        source, {.sums = source.sums, .damaged = true, .located = true, .finding = ""}, describe);
  }
  const bool is_known = id >= 2 && id < source.page_count && source.sums->InUse(id) &&
                        !source.sums->Matches(id, source.Bytes(id));
  return (is_known ? DamageText({.id = id}, nullptr) : "a page does not match its checksum") +
         " (the next start names what it held)";
}

}  // namespace

absl::Status PageSource::VerifyPages(PageId first, uint64_t count) const {
  if (sums == nullptr) return absl::OkStatus();
  if (count > 1 && store->exceeds_cache()) ReadAhead(first, first + count);
  for (PageId id = first; id < first + count; ++id) {
    if (id >= page_count || !sums->Matches(id, Bytes(id))) return store->OnDamage(*this, id);
  }
  return absl::OkStatus();
}

absl::Status PageSource::Verify(std::span<const std::string_view> values) const {
  if (sums == nullptr) return absl::OkStatus();
  for (const std::string_view value : values) {
    if (IsBehindPageByte(value.data()))
      store->verified_values().Prefetch(static_cast<uint64_t>(value.data() - data));
  }
  std::array<PageId, 16> verified{};  // neighbours often share a page
  PageId previous = 0;
  for (const std::string_view value : values) {
    if (!IsBehindPageByte(value.data())) continue;
    // From the end of its key, so that an empty value has a page too.
    const PageId first = PageAt(value.data() - 1);
    const PageId last = PageAt(value.data() + value.size() - 1);
    const bool is_neighbour = std::exchange(previous, last) == first;
    if (first == last && value.size() <= page_bytes / 2 && !is_neighbour) {
      RETURN_IF_ERROR(VerifySmallValue(*this, first, value));
      continue;
    }
    if (first < last && store->exceeds_cache()) ReadAhead(first, last + 1);
    for (PageId id = first; id <= last; ++id) {
      if (std::exchange(verified[id % verified.size()], id) != id)
        RETURN_IF_ERROR(VerifyPages(id, 1));
    }
  }
  return absl::OkStatus();
}

absl::Status Store::LoadSums(const Checksums& options) {
  const PageSource source = Source(meta_);
  const Audit audit = AuditPages(source, meta_, files_, options.path,
                                 options.plan_audit ? options.plan_audit(meta_) : AuditPlan());
  if (audit.damaged) {
    absl::Status found = DataLoss(DamageText(source, audit, options.describe));
    return meta_.digest.has_value() ? DamageError(base::Message(found)) : found;
  }
  opened_ = {.verified = meta_.digest.has_value(),
             .damaged_meta = DamagedMetaPage(source),
             .audit_skipped = audit.skipped};
  meta_pages_ = {std::string(source.Bytes(0)), std::string(source.Bytes(1))};
  sums_ = audit.sums;
  meta_.digest = sums_->digest();
  if (options_.read_only) return absl::OkStatus();

  if (!options.path.empty()) sums_file_.emplace(files_, options.path, page_bytes_);
  free_pages_.Reset(meta_.page_count, meta_.txid);
  for (PageId id = 2; id < meta_.page_count; ++id) {
    if (!sums_->InUse(id)) free_pages_.MarkFree(id);
  }
  free_count_ = free_pages_.free_count();
  if (meta_.freelist != kNoFreelist)
    freelist_overflow_ = LoadPageHeader(source.Bytes(meta_.freelist).data()).overflow;
  return absl::OkStatus();
}

void PageSource::ReadAhead(PageId first, PageId end) const {
  end = std::min(end, page_count);
  if (first < end) base::ReadAhead(store->file(), first * page_bytes, (end - first) * page_bytes);
}

// Twice the stride, so that the device is busy while half of them are used. What lies between two
// that are close is mostly the first one's overflow.
void PageSource::ReadChildrenAhead(const PageView& branch, uint32_t index) const {
  constexpr uint32_t kStride = 16;
  constexpr PageId kGapPagesMax = 32;
  if (index % kStride != 0) return;
  PageId first = 0;
  PageId end = 0;
  Element element;
  for (uint32_t i = index + 1;
       i <= index + 2 * kStride && i < branch.count() && branch.Get(i, &element); ++i) {
    if (element.child < end || element.child > end + kGapPagesMax) {
      ReadAhead(first, end);
      first = element.child;
    }
    end = element.child + 1;
  }
  ReadAhead(first, end);
}

// Other threads that meet damage wait here, so the owner hears of it before any caller does.
absl::Status Store::OnDamage(const PageSource& source, PageId id) {
  std::call_once(damage_once_, [&] {
    const Checksums& options = options_.checksums;
    const std::string text = TextOfDamageAt(source, id, options.describe);
    std::unique_lock lock(mutex_);
    damage_ = DamageError(fmt::format("db file {}: {}", renamed_.value_or(path()), text));
    lock.unlock();
    if (options.on_damage) options.on_damage(damage_);
    lock.lock();
    failure_.Update(damage_);
  });
  return damage_;
}

void Store::OnRenamed(const std::string& path, const std::string& sums_path) {
  const std::lock_guard writing(file_mutex_);
  sums_file_.reset();
  if (sums_ != nullptr && !sums_path.empty())
    sums_file_.emplace(files_, sums_path, page_bytes_).Write(*sums_);
  const std::lock_guard lock(mutex_);
  renamed_ = path;
}

// Requires file_mutex_: a sync beside a commit's could take its error away.
absl::Status Store::Rewrite(PageId id, std::string_view page) {
  RETURN_IF_ERROR(failure());
  absl::Status written = file_->WriteAt(id * page_bytes_, page);
  if (written.ok()) written = file_->Sync();
  const std::lock_guard lock(mutex_);
  failure_.Update(written);
  return written;
}

absl::Status Store::FinishScrub(std::vector<PageId>* rewritten) {
  const std::lock_guard writing(file_mutex_);
  RETURN_IF_ERROR(failure());
  for (PageId id = 0; id < 2; ++id) {
    std::string page(page_bytes_, '\0');
    ASSIGN_OR_RETURN(const bool readable, ReadStored(*file_, id * page_bytes_, page));
    if (readable && page == meta_pages_[id]) continue;
    RETURN_IF_ERROR(Rewrite(id, meta_pages_[id]));
    rewritten->push_back(id);
  }
  if (sums_file_.has_value()) sums_file_->Refresh(meta_, *sums_);
  return absl::OkStatus();
}

absl::StatusOr<ScrubStep> Store::Scrub(uint64_t offset, uint64_t bytes, bool keep_going) {
  const std::unique_ptr<ReadTx> tx = BeginRead();  // no commit overwrites its pages
  const PageSource& source = tx->source();
  CHECK(source.sums != nullptr && !options_.read_only);
  const PageId first = std::min(offset / page_bytes_, source.page_count);
  const PageId end = std::min((offset + bytes) / page_bytes_, source.page_count);
  std::string stored((end - first) * page_bytes_, '\0');
  ASSIGN_OR_RETURN(const bool all_readable, ReadStored(*file_, first * page_bytes_, stored));

  ScrubStep step{.done = end == source.page_count, .rewritten = {}, .damaged = {}};
  for (PageId id = first; id < end; ++id) {
    if (!source.sums->InUse(id)) continue;
    const std::span<char> page(stored.data() + (id - first) * page_bytes_, page_bytes_);
    bool readable = all_readable;
    if (!readable) {
      ASSIGN_OR_RETURN(readable, ReadStored(*file_, id * page_bytes_, page));
    }
    if (readable && source.sums->Matches(id, {page.data(), page.size()})) continue;
    // If the cache lacks it too, this fails where the mapping would end the process.
    if (!readable)
      RETURN_IF_ERROR(file_->ReadAt(id * page_bytes_, page.data(), page.size()).status());
    const std::string cached(source.Bytes(id));
    if (!source.sums->Matches(id, cached)) {
      if (!keep_going) return OnDamage(source, id);
      step.damaged.push_back(id);
      continue;
    }
    const std::lock_guard writing(file_mutex_);
    RETURN_IF_ERROR(Rewrite(id, cached));
    step.rewritten.push_back(id);
  }
  if (step.done) RETURN_IF_ERROR(FinishScrub(&step.rewritten));
  return step;
}

}  // namespace bolt::internal
