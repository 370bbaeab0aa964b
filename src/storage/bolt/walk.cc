#include "bolt/walk.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <utility>

#include "base/status.h"

namespace bolt::internal {
namespace {

// Reading over a gap of this size costs a disk about as much as another request.
constexpr uint64_t kGapBytesMax = 128 << 10;
constexpr size_t kSubtreesAhead = 256;

enum class TreeKind : uint8_t { kBuckets, kPlanned, kOther };

// One that a sweep has yet to visit.
struct Subtree {
  PageId id = 0;
  std::string_view low = {};
  std::optional<std::string_view> high = std::nullopt;
  int depth = 0;
  TreeKind kind = TreeKind::kBuckets;
};

// Keeps the device busy with the next pages of a level, which is sorted by id.
class LevelReadAhead {
 public:
  LevelReadAhead(const PageSource& source, const std::vector<Subtree>& level)
      : source_(source), level_(level) {}

  void Before(size_t i) {
    while (asked_ < std::min(level_.size(), i + kSubtreesAhead)) {
      const size_t batch_end = std::min(level_.size(), asked_ + kSubtreesAhead);
      for (size_t first = asked_; asked_ < batch_end; ++asked_) {
        const bool joins = JoinsNext(asked_);
        if (joins && asked_ + 1 < batch_end) continue;
        source_.ReadAhead(level_[first].id, joins ? level_[asked_ + 1].id : level_[asked_].id + 1);
        first = asked_ + 1;
      }
    }
    // Only its header tells how long a page is.
    if (PageView page; !JoinsNext(i) && source_.LoadUnverified(level_[i].id, &page))
      source_.ReadAhead(page.id() + 1, page.id() + 1 + page.overflow());
  }

 private:
  bool JoinsNext(size_t i) const {
    return i + 1 < level_.size() &&
           level_[i + 1].id - level_[i].id <= kGapBytesMax / source_.page_bytes;
  }

  const PageSource& source_;
  const std::vector<Subtree>& level_;
  size_t asked_ = 0;
};

class Walker {
 public:
  Walker(const PageSource& source, PageSet* reachable,
         absl::FunctionRef<bool(std::string_view)> report, absl::FunctionRef<void()> on_page)
      : source_(source), reachable_(*reachable), report_(report), on_page_(on_page) {}

  void Sweep(PageId root, const AuditPlan& plan, absl::FunctionRef<void(PageId)> on_reached) {
    plan_ = &plan;
    on_reached_ = &on_reached;
    for (next_level_ = {{.id = root}}; !next_level_.empty();) {
      std::vector<Subtree> level = std::exchange(next_level_, {});
      std::ranges::sort(level, {}, &Subtree::id);
      LevelReadAhead read_ahead(source_, level);
      for (size_t i = 0; i < level.size(); ++i) {
        read_ahead.Before(i);
        kind_ = level[i].kind;
        if (!Page(level[i].id, level[i].low, level[i].high, level[i].depth)) return;
      }
    }
  }

  // Walks the tree at `id`, whose keys must lie in [low, high). False when the walk has been ended.
  bool Page(PageId id, std::string_view low, std::optional<std::string_view> high, int depth) {
    on_page_();
    PageView page;
    if (!source_.Load(id, &page)) {
      // Still reachable, so that it is not called unreachable besides.
      if (id >= 2 && id < source_.page_count) Reach(id);
      return Report(base::Message(source_.Damage(id)).substr(prefix_));
    }
    for (PageId i = id; i <= id + page.overflow(); ++i) {
      if (!Reach(i)) return Report(fmt::format("page {}: multiple references", i));
    }
    if (depth >= kDepthMax)
      return Report(fmt::format("page {}: expected at most {} levels", id, kDepthMax));
    return Elements(page, low, high, depth);
  }

  bool Elements(const PageView& page, std::string_view low, std::optional<std::string_view> high,
                int depth) {
    if (kind_ == TreeKind::kPlanned && page.leaf() && plan_->on_leaf) plan_->on_leaf(page);
    Element element;
    std::string_view previous;
    bool going = true;
    for (uint32_t i = 0; i < page.count() && going; ++i) {
      if (!page.Get(i, &element)) {
        // The others cannot be told apart from garbage.
        return Report(fmt::format("page {}: expected element {} to lie inside the page with a key",
                                  page.id(), i));
      }
      const std::string_view key = element.key;
      if (i == 0 ? key < low : key <= previous) {
        going = Report(fmt::format("page {}: expected {}", page.id(),
                                   i == 0 ? "its first key at or above the key of its parent"
                                          : "keys in ascending order"));
      }
      previous = key;
      if (!going) break;
      if (page.leaf()) {
        if (element.is_bucket()) going = Bucket(page.id(), element, depth);
        continue;
      }
      std::optional<std::string_view> child_high = high;
      if (std::string_view next; i + 1 < page.count() && page.Key(i + 1, &next)) child_high = next;
      going = Descend({element.child, key, child_high, depth + 1, kind_});
    }
    if (going && high && page.count() > 0 && previous >= *high) {
      going = Report(fmt::format("page {}: expected its last key below the next key of its parent",
                                 page.id()));
    }
    return going;
  }

  bool Bucket(PageId page, const Element& element, int depth) {
    const std::optional<BucketHeader> header = DecodeBucketHeader(element.value);
    if (!header) return Report(fmt::format("page {}: expected a bucket header of 16 bytes", page));
    if (depth >= kDepthMax)
      return Report(fmt::format("page {}: expected at most {} levels", page, kDepthMax));
    const bool planned =
        plan_ != nullptr && kind_ == TreeKind::kBuckets && element.key == plan_->bucket;
    if (planned && plan_->skip) return true;
    const TreeKind kind = planned ? TreeKind::kPlanned : TreeKind::kOther;
    if (header->root != kInlineRoot)
      return Descend({.id = header->root, .depth = depth + 1, .kind = kind});
    PageView image;
    if (!PageView::LoadInline(header->inline_image, &image)) {
      return Report(fmt::format("page {}: expected an inline bucket to be a leaf page", page));
    }
    const TreeKind outer = std::exchange(kind_, kind);
    const bool going = Elements(image, {}, std::nullopt, depth + 1);
    kind_ = outer;
    return going;
  }

  bool Report(std::string_view finding) {
    whole_ = false;
    return report_(finding);
  }
  bool whole() const { return whole_; }

 private:
  bool Descend(const Subtree& tree) {
    if (plan_ == nullptr) return Page(tree.id, tree.low, tree.high, tree.depth);
    next_level_.push_back(tree);
    return true;
  }

  // False if it was reached before.
  bool Reach(PageId id) {
    if (!reachable_.Insert(id)) return false;
    if (on_reached_ != nullptr) (*on_reached_)(id);
    return true;
  }

  const PageSource& source_;
  PageSet& reachable_;
  absl::FunctionRef<bool(std::string_view)> report_;
  absl::FunctionRef<void()> on_page_;
  const size_t prefix_ =
      fmt::format("db file {}: ", *source_.path).size();  // of PageSource's messages
  bool whole_ = true;

  // Of a sweep.
  const AuditPlan* plan_ = nullptr;
  const absl::FunctionRef<void(PageId)>* on_reached_ = nullptr;
  TreeKind kind_ = TreeKind::kBuckets;  // of the page being visited
  std::vector<Subtree> next_level_;
};

}  // namespace

bool WalkReachable(const PageSource& source, const Meta& meta, PageSet* reachable,
                   absl::FunctionRef<bool(std::string_view finding)> report,
                   absl::FunctionRef<void()> on_page) {
  Walker walker(source, reachable, report, on_page);
  walker.Page(meta.root, {}, std::nullopt, 0);
  return walker.whole();
}

void SweepReachable(const PageSource& source, const Meta& meta, const AuditPlan& plan,
                    absl::FunctionRef<bool(std::string_view finding)> report,
                    absl::FunctionRef<void(PageId)> on_page) {
  PageSet reachable(meta.page_count);
  Walker(source, &reachable, report, [] {}).Sweep(meta.root, plan, on_page);
}

absl::Status ReadFreelistPage(const PageSource& source, PageId id, std::vector<PageId>* ids,
                              uint32_t* overflow) {
  const char* const page = source.data + id * source.page_bytes;
  const PageHeader header = LoadPageHeader(page);
  if (header.id != id)
    return source.Damage(id, fmt::format("expected its own id, found {}", header.id));
  if (header.flags != kFreelistPage) {
    return source.Damage(id,
                         fmt::format("expected a freelist page, found flags 0x{:x}", header.flags));
  }
  if (header.overflow >= source.page_count - id) {
    return source.Damage(
        id, fmt::format("expected the freelist to end before page {}, found {} overflow pages",
                        source.page_count, header.overflow));
  }
  const uint64_t bytes = (uint64_t{header.overflow} + 1) * source.page_bytes;
  const bool counted = header.count == 0xFFFF;
  const uint64_t count = counted ? base::LoadLe<uint64_t>(page + kPageHeaderBytes) : header.count;
  const uint64_t at = kPageHeaderBytes + (counted ? sizeof(uint64_t) : 0);
  if (count > (bytes - at) / sizeof(PageId)) {
    return source.Damage(id,
                         fmt::format("expected {} free pages to fit into {} bytes", count, bytes));
  }
  ids->resize(static_cast<size_t>(count));
  if (count > 0) std::memcpy(ids->data(), page + at, static_cast<size_t>(count) * sizeof(PageId));
  std::sort(ids->begin(), ids->end());
  for (size_t i = 0; i < ids->size(); ++i) {
    const PageId free = (*ids)[i];
    if (free < 2 || free >= source.page_count) {
      return source.Damage(id, fmt::format("expected free pages from 2 to {}, found {}",
                                           source.page_count - 1, free));
    }
    if (i > 0 && free == (*ids)[i - 1]) {
      return source.Damage(id, fmt::format("expected page {} to be listed once as free", free));
    }
  }
  *overflow = header.overflow;
  return absl::OkStatus();
}

}  // namespace bolt::internal
