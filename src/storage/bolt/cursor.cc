#include <algorithm>
#include <array>
#include <utility>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/status.h"
#include "bolt/node.h"
#include "bolt/store.h"
#include "bolt/tx.h"

namespace bolt {

using internal::Item;
using internal::Node;

absl::Status internal::PageSource::Damage(PageId id) const {
  if (sums != nullptr) return store->OnDamage(*this, id);
  if (id < 2 || id >= page_count) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "db file {}: page {}: expected an id from 2 to {}, the last page",
                            *path, id, page_count - 1);
  }
  return base::MakeStatus(
      absl::StatusCode::kDataLoss, "db file {}: {}", *path,
      DescribeDamage(data + id * page_bytes, id, (page_count - id) * page_bytes, page_bytes));
}

absl::Status internal::PageSource::Damage(PageId id, std::string_view what) const {
  if (id >= 2) RETURN_IF_ERROR(VerifyPages(id, 1));  // it may have changed since it was loaded
  return base::MakeStatus(absl::StatusCode::kDataLoss, "db file {}: page {}: {}", *path, id, what);
}

namespace {

constexpr std::string_view kBadElement = "expected every element to lie inside the page with a key";
constexpr std::string_view kCycle = "expected a tree, found a cycle of pages";

// As memcmp does, then the shorter first. Most keys differ within their first 8 bytes, revisions
// always do unless they are of one transaction; comparing those as a number spares the call.
inline int CompareKeys(std::string_view a, std::string_view b) {
  if (a.size() >= sizeof(uint64_t) && b.size() >= sizeof(uint64_t)) {
    const uint64_t x = base::LoadBe64(a.data());
    const uint64_t y = base::LoadBe64(b.data());
    if (x != y) return x < y ? -1 : 1;
  }
  return a.compare(b);
}

// Where `key` would be if the page's keys were evenly spaced numbers, as revisions nearly are.
std::optional<uint32_t> Interpolate(const PageView& page, std::string_view key) {
  std::string_view first;
  std::string_view last;
  if (page.count() < 16 || !page.Key(0, &first) || !page.Key(page.count() - 1, &last) ||
      std::min({key.size(), first.size(), last.size()}) < sizeof(uint64_t))
    return std::nullopt;
  const uint64_t low = base::LoadBe64(first.data());
  const uint64_t high = base::LoadBe64(last.data());
  if (low >= high) return std::nullopt;
  const uint64_t wanted = std::clamp(base::LoadBe64(key.data()), low, high);
  // An overflow only makes the guess a poor one.
  return static_cast<uint32_t>((wanted - low) * (page.count() - 1) / (high - low));
}

// Index of the first element with key >= `key` (count() if none) and whether it is equal; false on
// damage.
bool LowerBound(const PageView& page, std::string_view key, uint32_t* index, bool* exact) {
  uint32_t low = 0;
  uint32_t high = page.count();
  *exact = false;
  // The guess and its neighbours first, then by halves.
  const std::optional<uint32_t> guess = Interpolate(page, key);
  for (int step = 0; low < high; ++step) {
    const uint32_t middle =
        guess.has_value() && step < 3 ? std::clamp(*guess, low, high - 1) : low + (high - low) / 2;
    std::string_view at;
    if (!page.Key(middle, &at)) return false;
    const int order = CompareKeys(at, key);
    if (order < 0) {
      low = middle + 1;
    } else {
      high = middle;
      if (order == 0) {
        *exact = true;
        break;
      }
    }
  }
  *index = high;
  return true;
}

// One level of the search for `key`: a branch gives the `child` to go on with, a leaf the `value`
// if it has one. False on damage.
bool SearchPage(const PageView& page, std::string_view key, PageId* child,
                std::optional<std::string_view>* value) {
  uint32_t index;
  bool exact;
  if (!LowerBound(page, key, &index, &exact)) return false;
  if (page.leaf() && !exact) return true;
  if (!exact && index > 0) --index;
  Element element;
  if (!page.Get(index, &element)) return false;
  *child = element.child;
  if (page.leaf() && !element.is_bucket()) *value = element.value;
  return true;
}

// A leaf's keys lie between its values, each in a cache line of its own. These are the ones that
// the first two steps of a search can meet.
void PrefetchKeys(const PageView& leaf) {
  for (uint32_t quarter = 1; quarter < 4 && leaf.count() > 0; ++quarter) {
    std::string_view key;
    if (leaf.Key(leaf.count() * quarter / 4, &key)) base::Prefetch(key.data());
  }
}

// Verifies the element and the key that led to `value`, unless verifying the value will.
bool VerifyElement(const internal::PageSource& source, const PageView& leaf, size_t key_bytes,
                   std::string_view value) {
  if (source.PageAt(leaf.head().data()) == source.PageAt(value.data() - 1) &&
      key_bytes <= internal::VerifiedValues::kKeyBytesMax)
    return true;
  const std::string_view parts[] = {leaf.head().substr(1), {value.data() - key_bytes, key_bytes}};
  return source.Verify(parts).ok();
}

}  // namespace

absl::Status Bucket::LoadRoot(PageView* out) const {
  if (root_ != kInlineRoot) {
    return source_->Load(root_, out) ? absl::OkStatus() : source_->Damage(root_);
  }
  RETURN_IF_ERROR(source_->Verify({&inline_image_, 1}));
  if (PageView::LoadInline(inline_image_, out)) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "db file {}: expected an inline bucket of {} bytes to be a leaf page",
                          *source_->path, inline_image_.size());
}

absl::StatusOr<std::optional<std::string_view>> Bucket::Get(std::string_view key) const {
  PageView page;
  RETURN_IF_ERROR(LoadRoot(&page));
  for (int depth = 0; depth < kDepthMax; ++depth) {
    PageId child = 0;
    std::optional<std::string_view> value;
    if (!SearchPage(page, key, &child, &value)) return source_->Damage(page.id(), kBadElement);
    if (page.leaf()) return value;
    if (!source_->Load(child, &page)) return source_->Damage(child);
  }
  return source_->Damage(page.id(), kCycle);
}

absl::Status Bucket::LocateMany(std::span<const std::string_view> keys,
                                std::span<std::optional<std::string_view>> values) const {
  CHECK_OP(keys.size(), ==, values.size());
  std::fill(values.begin(), values.end(), std::nullopt);
  const bool searched = SearchUnverified(keys, values);
  for (size_t i = 0; i < keys.size(); ++i) {
    if (searched && values[i].has_value()) continue;
    ASSIGN_OR_RETURN(values[i], Get(keys[i]));
  }
  return absl::OkStatus();
}

// False on damage.
bool Bucket::SearchUnverified(std::span<const std::string_view> keys,
                              std::span<std::optional<std::string_view>> values) const {
  PageView root;
  if (root_ == kInlineRoot ? !PageView::LoadInline(inline_image_, &root)
                           : !source_->LoadUnverified(root_, &root))
    return false;
  struct Descent {
    size_t key = 0;
    PageView page;
    PageId child = 0;
  };
  // Heads of pages all fall into the same few sets of a cache: more would push each other out.
  std::array<Descent, 8> room;
  for (size_t next = 0; next < keys.size();) {
    std::span<Descent> group(room.data(), std::min(room.size(), keys.size() - next));
    for (Descent& descent : group) descent = {.key = next++, .page = root};
    for (int depth = 0; !group.empty(); ++depth) {
      if (depth == kDepthMax) return false;
      size_t going = 0;
      for (const Descent& descent : group) {
        PageId child = 0;
        std::optional<std::string_view>& value = values[descent.key];
        if (!SearchPage(descent.page, keys[descent.key], &child, &value)) return false;
        if (value.has_value() &&
            !VerifyElement(*source_, descent.page, keys[descent.key].size(), *value))
          return false;
        if (descent.page.leaf()) continue;
        if (child < source_->page_count)
          base::Prefetch(source_->data + child * source_->page_bytes);
        group[going++] = {.key = descent.key, .child = child};
      }
      group = group.first(going);
      for (Descent& descent : group) {
        if (!source_->LoadUnverified(descent.child, &descent.page)) return false;
        if (descent.page.leaf()) PrefetchKeys(descent.page);
      }
    }
  }
  return true;
}

absl::StatusOr<Bucket> Bucket::bucket(std::string_view name) const {
  Cursor at = cursor();
  ASSIGN_OR_RETURN(const bool found, at.Seek(name));
  if (!found || at.key() != name || !at.is_bucket()) return absl::NotFoundError("bucket not found");
  const std::optional<BucketHeader> header = DecodeBucketHeader(at.value());
  if (!header) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "db file {}: bucket {}: expected a header of {} bytes, found {}",
                            *source_->path, name, kBucketHeaderBytes, at.value().size());
  }
  Bucket nested;
  nested.source_ = source_;
  nested.root_ = header->root;
  nested.inline_image_ = header->inline_image;
  nested.sequence_ = header->sequence;
  return nested;
}

absl::StatusOr<std::vector<std::string_view>> Bucket::CutKeys(size_t parts_max) const {
  PageView root;
  RETURN_IF_ERROR(LoadRoot(&root));
  // The branch pages of one level after the other, until one has enough children.
  std::vector<PageView> level = {root};
  std::vector<std::string_view> keys;
  for (int depth = 0; depth < kDepthMax && !level.front().leaf(); ++depth) {
    keys.clear();
    std::vector<PageId> children;
    for (const PageView& page : level) {
      for (uint32_t i = 0; i < page.count() && !page.leaf(); ++i) {
        Element element;
        if (!page.Get(i, &element)) return source_->Damage(page.id(), kBadElement);
        keys.push_back(element.key);
        children.push_back(element.child);
      }
    }
    if (keys.size() >= parts_max * 8 || children.size() > source_->page_count) break;
    level.clear();
    for (const PageId child : children) {
      PageView page;
      if (!source_->Load(child, &page)) return source_->Damage(child);
      level.push_back(page);
    }
  }
  std::vector<std::string_view> cuts;
  for (size_t part = 1; part < parts_max; ++part) {
    const size_t at = keys.size() * part / parts_max;
    if (at == 0 || (!cuts.empty() && keys[at] <= cuts.back())) continue;
    cuts.push_back(keys[at]);
  }
  return cuts;
}

Cursor Bucket::cursor() const { return Cursor(*this); }

Cursor::Cursor(const WriteBucket& bucket) : bucket_(bucket.stored_), writing_(&bucket) {}

uint32_t Cursor::Level::count() const {
  return node != nullptr ? static_cast<uint32_t>(node->items.size()) : page.count();
}

bool Cursor::Level::leaf() const { return node != nullptr ? node->leaf : page.leaf(); }

absl::Status Cursor::Get(const Level& level, Element* out) const {
  if (level.node == nullptr) {
    if (level.page.Get(level.index, out)) return absl::OkStatus();
    return bucket_.source_->Damage(level.page.id(), kBadElement);
  }
  const Item& item = level.node->items[level.index];
  out->key = item.key();
  if (level.node->leaf) {
    out->value = item.value();
    out->flags = static_cast<uint32_t>(item.flags);
  } else {
    out->child = item.page;
  }
  return absl::OkStatus();
}

absl::Status Cursor::PushRoot() {
  path_.clear();
  valid_ = false;
  if (writing_ != nullptr) change_count_ = writing_->change_count_;
  Level level;
  if (writing_ != nullptr && writing_->root_ != nullptr) {
    level.node = writing_->root_;
  } else {
    RETURN_IF_ERROR(bucket_.LoadRoot(&level.page));
  }
  if (path_.capacity() == 0) path_.reserve(6);
  path_.push_back(level);
  return absl::OkStatus();
}

absl::Status Cursor::PushChild() {
  const Level& above = path_.back();
  Level level;
  if (above.node != nullptr && above.node->items[above.index].child != nullptr) {
    level.node = above.node->items[above.index].child;
  } else {
    Element element;
    RETURN_IF_ERROR(Get(above, &element));
    if (path_.size() >= kDepthMax) return bucket_.source_->Damage(element.child, kCycle);
    if (!bucket_.source_->Load(element.child, &level.page))
      return bucket_.source_->Damage(element.child);
  }
  path_.push_back(level);
  return absl::OkStatus();
}

// Verifying a leaf reads all of it at once, and would wait for memory.
void Cursor::PrefetchNextLeaf() const {
  const internal::PageSource& source = *bucket_.source_;
  const Level& above = path_[path_.size() - 2];
  if (above.node == nullptr && source.store->exceeds_cache())
    source.ReadChildrenAhead(above.page, above.index);
  Element next;
  if (above.node != nullptr || above.index + 1 >= above.count() ||
      !above.page.Get(above.index + 1, &next) || next.child >= source.page_count)
    return;
  const std::string_view page = source.Bytes(next.child);
  for (size_t at = 0; at < page.size(); at += 64) base::Prefetch(&page[at]);
}

// Makes Next() pass over the values that follow in a stored leaf, up to a bucket; their number.
uint32_t Cursor::SkipValuesOfPage() {
  Level& leaf = path_.back();
  const uint32_t from = leaf.index;
  while (leaf.node == nullptr && leaf.index + 1 < leaf.page.count() &&
         (leaf.page.Flags(leaf.index + 1) & kBucketElement) == 0)
    ++leaf.index;
  return leaf.index - from;
}

// From the last level of the path down to a leaf along its first or last children. Ends at a branch
// only if that is empty, which a node may be within a transaction.
absl::Status Cursor::Descend(bool to_last) {
  while (true) {
    Level& level = path_.back();
    if (level.leaf() || level.count() == 0) break;
    RETURN_IF_ERROR(PushChild());
    Level& child = path_.back();
    child.index = to_last && child.count() > 0 ? child.count() - 1 : 0;
  }
  return absl::OkStatus();
}

// Notes the ends of the leaf at the end of the path, which must have elements. With `forward`: the
// leaf has to lie beyond the one stood on before. Together with first <= last in every leaf, no
// leaf can then be met twice.
absl::Status Cursor::EnterLeaf(const bool* forward) {
  Level& level = path_.back();
  Element element;
  const uint32_t index = std::exchange(level.index, 0);
  RETURN_IF_ERROR(Get(level, &element));
  const std::string_view first = element.key;
  level.index = level.count() - 1;
  RETURN_IF_ERROR(Get(level, &element));
  const std::string_view last = element.key;
  level.index = index;
  if (first > last ||
      (forward != nullptr && (*forward ? first <= leaf_last_ : last >= leaf_first_))) {
    return bucket_.source_->Damage(level.page.id(), "expected keys in ascending order");
  }
  leaf_first_ = first;
  leaf_last_ = last;
  return absl::OkStatus();
}

absl::StatusOr<bool> Cursor::Land() {
  RETURN_IF_ERROR(Get(path_.back(), &element_));
  valid_ = true;
  return true;
}

absl::StatusOr<bool> Cursor::Step(bool forward) {
  valid_ = false;
  PageId empty_leaves = 0;
  while (!path_.empty()) {
    Level& level = path_.back();
    if (forward ? level.index + 1 >= level.count() : level.index == 0) {
      path_.pop_back();
      continue;
    }
    level.index += forward ? 1u : ~0u;
    if (level.leaf()) return Land();
    RETURN_IF_ERROR(Descend(!forward));
    if (path_.back().leaf() && path_.back().count() > 0) {
      if (forward) PrefetchNextLeaf();
      // The first leaf with elements has nothing before it to be compared with.
      RETURN_IF_ERROR(EnterLeaf(leaf_first_.empty() ? nullptr : &forward));
      return Land();
    }
    if (++empty_leaves > bucket_.source_->page_count + 2) {
      return bucket_.source_->Damage(path_.back().page.id(), kCycle);
    }
  }
  return false;
}

absl::StatusOr<bool> Cursor::First() {
  RETURN_IF_ERROR(PushRoot());
  leaf_first_ = leaf_last_ = {};
  RETURN_IF_ERROR(Descend(false));
  if (!path_.back().leaf() || path_.back().count() == 0) return Step(true);
  RETURN_IF_ERROR(EnterLeaf(nullptr));
  return Land();
}

absl::StatusOr<bool> Cursor::Last() {
  RETURN_IF_ERROR(PushRoot());
  leaf_first_ = leaf_last_ = {};
  path_.back().index = path_.back().count() > 0 ? path_.back().count() - 1 : 0;
  RETURN_IF_ERROR(Descend(true));
  if (!path_.back().leaf() || path_.back().count() == 0) return Step(false);
  RETURN_IF_ERROR(EnterLeaf(nullptr));
  return Land();
}

absl::Status Cursor::SearchLevel(Level& level, std::string_view key, bool* exact) const {
  if (level.node != nullptr) {
    level.index = level.node->LowerBound(key, exact);
  } else if (!LowerBound(level.page, key, &level.index, exact)) {
    return bucket_.source_->Damage(level.page.id(), kBadElement);
  }
  if (!level.leaf() && !*exact && level.index > 0) --level.index;
  return absl::OkStatus();
}

absl::StatusOr<bool> Cursor::Seek(std::string_view key) {
  RETURN_IF_ERROR(PushRoot());
  leaf_first_ = leaf_last_ = {};
  bool exact = false;
  RETURN_IF_ERROR(SearchLevel(path_.back(), key, &exact));
  while (!path_.back().leaf() && path_.back().count() > 0) {
    RETURN_IF_ERROR(PushChild());
    RETURN_IF_ERROR(SearchLevel(path_.back(), key, &exact));
  }
  Level& level = path_.back();
  if (!level.leaf() || level.count() == 0) return Step(true);
  RETURN_IF_ERROR(EnterLeaf(nullptr));
  if (level.index < level.count()) return Land();
  level.index = level.count() - 1;
  return Step(true);
}

// The bucket has changed below the cursor: finds its place again by the key it stood on.
absl::StatusOr<bool> Cursor::Reseek(bool forward) {
  const std::string_view old = element_.key;
  ASSIGN_OR_RETURN(const bool found, Seek(old));
  if (forward) return found && key() == old ? Step(true) : found;
  if (!found) return Last();
  return Step(false);
}

absl::StatusOr<bool> Cursor::Next() {
  if (!valid_) return false;
  if (writing_ != nullptr && change_count_ != writing_->change_count_) return Reseek(true);
  return Step(true);
}

absl::StatusOr<bool> Cursor::Prev() {
  if (!valid_) return false;
  if (writing_ != nullptr && change_count_ != writing_->change_count_) return Reseek(false);
  return Step(false);
}

}  // namespace bolt
