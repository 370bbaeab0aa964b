#include "bolt/damage.h"

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "base/status_mark.h"
#include "bolt/page_sums.h"
#include "bolt/sums_file.h"
#include "bolt/walk.h"

namespace bolt {
namespace {

using internal::PageSource;
using internal::PageSums;

constexpr base::StatusMark kDamagedPage{"engram/damaged-page"};
constexpr size_t kPagesNamedMax = 3;

// Returns the checksums that the reachable pages have now.
PageSums SumReachable(const PageSource& source, const Meta& meta, const AuditPlan& plan,
                      std::string* finding) {
  PageSums sums(meta.page_count);
  const auto add = [&](PageId id) {
    if (!sums.InUse(id)) sums.Add(id, internal::SumOf(source.Bytes(id)));
  };
  const auto note = [finding](std::string_view what) {
    if (finding->empty()) *finding = what;
    return true;
  };
  internal::SweepReachable(source, meta, {.bucket = plan.bucket, .on_leaf = plan.on_leaf}, note,
                           add);
  if (meta.freelist != kNoFreelist) {
    std::vector<PageId> free;
    uint32_t overflow = 0;
    const absl::Status read = internal::ReadFreelistPage(source, meta.freelist, &free, &overflow);
    if (!read.ok()) note(base::Message(read));
    for (PageId id = meta.freelist; id <= meta.freelist + overflow; ++id) add(id);
  }
  return sums;
}

bool IsIntactOutside(std::string_view bucket, const PageSource& source, const Meta& meta,
                     const PageSums& sums) {
  bool intact = meta.freelist == kNoFreelist;  // the sweep does not reach one
  internal::SweepReachable(
      source, meta, {.bucket = bucket, .skip = true},
      [&intact](std::string_view) { return intact = false; },
      [&](PageId id) { intact = intact && sums.Matches(id, source.Bytes(id)); });
  return intact;
}

std::vector<Element> ReadableElements(const PageView& page) {
  std::vector<Element> elements;
  for (uint32_t i = 0; i < page.count(); ++i) {
    if (Element element; page.Get(i, &element)) elements.push_back(element);
  }
  return elements;
}

// Follows no reference of a damaged page. What lies below one is found as in use and unvisited.
class DamageSurvey {
 public:
  DamageSurvey(const PageSource& source, const PageSums& sums, VisitIntact visit)
      : source_(source), sums_(sums), visit_(visit), seen_(source.page_count) {}

  std::vector<DamagedPage> Run() {
    Visit({.id = source_.root, .bucket = ""}, 0);
    for (PageId id = 2; id < source_.page_count; ++id) {
      if (!sums_.InUse(id) || seen_.Contains(id)) continue;
      // Otherwise it continues a damaged page, or is a freelist.
      if (PageView page; source_.LoadUnverified(id, &page) || !Matches(id)) Visit({.id = id}, 0);
    }
    return std::move(damaged_);
  }

 private:
  bool Matches(PageId id) const { return sums_.Matches(id, source_.Bytes(id)); }

  void Visit(DamagedPage place, int depth) {
    const PageId id = place.id;
    if (!sums_.InUse(id) || depth > kDepthMax || !seen_.Insert(id)) return;
    PageView page;
    const bool loaded = source_.LoadUnverified(id, &page);
    const bool has_head = loaded && Matches(id);
    bool intact = has_head;
    for (PageId next = id + 1; has_head && next <= id + page.overflow(); ++next) {
      seen_.Insert(next);
      if (!Matches(next) && std::exchange(intact, false)) place.id = next;
    }
    place.elements = ReadableElements(page);
    // Not by its flags alone, which may be what is damaged.
    place.is_branch = std::ranges::any_of(
        place.elements, [this](const Element& element) { return sums_.InUse(element.child); });
    if (!intact || place.elements.size() != page.count())
      return damaged_.push_back(std::move(place));

    for (size_t i = 0; i < place.elements.size(); ++i) {
      const Element& element = place.elements[i];
      if (place.is_branch) {
        source_.ReadChildrenAhead(page, static_cast<uint32_t>(i));
        const bool last = i + 1 == place.elements.size();
        Visit({.id = element.child,
               .bucket = place.bucket,
               .low = element.key,
               .high = last ? place.high : place.elements[i + 1].key},
              depth + 1);
      } else if (element.is_bucket()) {
        VisitBucket(element, depth);
      } else {
        visit_(place.bucket, element);
      }
    }
  }

  void VisitBucket(const Element& bucket, int depth) {
    const std::optional<BucketHeader> header = DecodeBucketHeader(bucket.value);
    if (header.has_value() && header->root != kInlineRoot)
      return Visit({.id = header->root, .bucket = bucket.key}, depth + 1);
    PageView image;
    if (!header.has_value() || !PageView::LoadInline(header->inline_image, &image))
      return damaged_.push_back({.id = source_.PageAt(bucket.key.data()), .bucket = bucket.key});
    for (const Element& element : ReadableElements(image)) visit_(bucket.key, element);
  }

  const PageSource& source_;
  const PageSums& sums_;
  const VisitIntact visit_;
  internal::PageSet seen_;
  std::vector<DamagedPage> damaged_;
};

}  // namespace

absl::Status DamageError(std::string_view message) {
  return kDamagedPage.On(absl::DataLossError(base::ToAbsl(message)));
}

bool IsDamage(const absl::Status& status) { return kDamagedPage.IsOn(status); }

Audit AuditPages(const PageSource& source, const Meta& meta, base::Files& files,
                 const std::string& sums_path, const AuditPlan& plan) {
  Audit audit;
  std::optional<PageSums> sums = internal::ReadSumsFile(files, sums_path, meta);
  if (sums.has_value() && !plan.on_leaf) {
    audit.located = true;
    audit.skipped = plan.skip && IsIntactOutside(plan.bucket, source, meta, *sums);
    for (PageId id = 2; id < meta.page_count && !audit.damaged && !audit.skipped; ++id)
      audit.damaged = sums->InUse(id) && !sums->Matches(id, source.Bytes(id));
  } else {
    PageSums found = SumReachable(source, meta, plan, &audit.finding);
    const uint64_t digest = meta.digest.value_or(found.digest());
    audit.damaged = digest != found.digest() || !audit.finding.empty();
    audit.located = digest != found.digest() && (sums.has_value() || found.CorrectOne(digest));
    if (!sums.has_value()) sums = std::move(found);
  }
  audit.sums = std::make_shared<PageSums>(*std::move(sums));
  return audit;
}

std::vector<DamagedPage> SurveyDamage(const PageSource& source, const PageSums& sums,
                                      VisitIntact visit) {
  return DamageSurvey(source, sums, visit).Run();
}

std::string DamageText(const DamagedPage& page, DescribePage describe) {
  const std::string held = describe != nullptr ? describe(page) : "";
  return fmt::format("page {} does not match its checksum{}", page.id,
                     held.empty() ? "" : " (" + held + ")");
}

std::string DamageText(const PageSource& source, const Audit& audit, DescribePage describe) {
  if (!audit.located) {
    return !audit.finding.empty() ? audit.finding
                                  : "its pages do not match the checksum in its meta page, and no "
                                    "current checksum file tells which of them";
  }
  const std::vector<DamagedPage> pages = SurveyDamage(source, *audit.sums);
  if (pages.empty()) return "a page did not match its checksum, and does now: suspect the memory";
  std::string text;
  for (size_t i = 0; i < std::min(pages.size(), kPagesNamedMax); ++i)
    text += (i == 0 ? "" : "; ") + DamageText(pages[i], describe);
  if (pages.size() > kPagesNamedMax)
    text += fmt::format("; {} more pages are damaged", pages.size() - kPagesNamedMax);
  return text;
}

std::optional<PageId> DamagedMetaPage(const PageSource& source) {
  for (PageId id = 0; id < 2; ++id) {
    const absl::StatusOr<Meta> meta = DecodeMetaPage(source.Bytes(id));
    if (!meta.ok()) return id;
    if (!meta->digest.has_value()) continue;
    if (meta->page_bytes != source.page_bytes || meta->root >= meta->page_count ||
        (meta->freelist != kNoFreelist && meta->freelist >= meta->page_count)) {
      return id;
    }
    std::string written(source.page_bytes, '\0');
    EncodeMetaPage(*meta, id, written.data());
    if (written != source.Bytes(id)) return id;
  }
  return std::nullopt;
}

}  // namespace bolt
