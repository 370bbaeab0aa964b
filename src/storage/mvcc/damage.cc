#include "mvcc/damage.h"

#include <set>

#include "base/go_text.h"
#include "base/status.h"
#include "mvcc/backend.h"
#include "mvcc/key_for_log.h"
#include "mvcc/key_value.h"

namespace mvcc {
namespace {

constexpr size_t kKeysNamedMax = 100;
constexpr size_t kKeyBytesNamedMax = 256;

std::string RevisionsOf(const bolt::DamagedPage& page) {
  const std::optional<RevisionKey> low = ParseRevisionKey(page.low);
  const std::optional<RevisionKey> high = ParseRevisionKey(page.high);
  const int64_t first = low.has_value() ? low->revision.main : 1;
  if (!high.has_value()) return fmt::format("revisions from {} on", first);
  const Revision next = high->revision;
  return fmt::format("revisions {} to {}", first,
                     next.sub == 0 && next.main > 0 ? next.main - 1 : next.main);
}

std::string KeysOf(const bolt::DamagedPage& page, bool for_log) {
  std::set<std::string_view> keys;
  for (const bolt::Element& element : page.elements) {
    if (!ParseRevisionKey(element.key).has_value()) continue;
    if (const auto kv = DecodeKeyValue(element.value); kv.ok()) keys.insert(kv->key);
  }
  if (keys.empty()) return "no key is legible";
  const size_t hidden =
      std::erase_if(keys, [for_log](std::string_view key) { return for_log && !MayLogKey(key); });
  std::string text = "legible keys:";
  if (hidden > 0) text += fmt::format(" {} that only 'engramutl check' names", hidden);
  size_t named = 0;
  for (const std::string_view key : keys) {
    if (named++ == kKeysNamedMax)
      return fmt::format("{} and {} more", text, keys.size() - kKeysNamedMax);
    text += " " + base::GoQuote(key.substr(0, kKeyBytesNamedMax));
  }
  return text;
}

std::string PageText(const bolt::DamagedPage& page, bool for_log) {
  if (!page.bucket.has_value()) return page.is_branch ? "" : KeysOf(page, for_log);
  if (page.bucket->empty()) return "the list of buckets, with the small ones";
  if (*page.bucket != BucketName(Bucket::kKey)) return "bucket " + base::GoQuote(*page.bucket);
  if (page.is_branch) return "the index of " + RevisionsOf(page);
  return RevisionsOf(page) + ", " + KeysOf(page, for_log);
}

}  // namespace

std::string ChecksumFileOf(const std::string& db_path) {
  return base::JoinPath(base::DirName(base::DirName(db_path)), "db-checksums");
}

std::string IndexFileOf(const std::string& db_path) {
  return base::JoinPath(base::DirName(base::DirName(db_path)), "db-index");
}

bolt::Checksums ChecksumsOfDb(const std::string& db_path) {
  return {.enabled = true, .path = ChecksumFileOf(db_path), .describe = DescribePageForLog};
}

std::string DescribePage(const bolt::DamagedPage& page) {
  return PageText(page, /*for_log=*/false);
}

std::string DescribePageForLog(const bolt::DamagedPage& page) {
  return PageText(page, /*for_log=*/true);
}

}  // namespace mvcc
