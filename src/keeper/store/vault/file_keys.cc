#include "vault/file_keys.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <set>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"
#include "vault/crypto.h"

namespace vault {
namespace {

using HeaderMark = decltype(MarkedFileKey::mark);
constexpr size_t kMarkedKeyBytes = sizeof(HeaderMark) + FileKey::size();

HeaderMark MarkOfHeader(const base::Digest& mac) {
  HeaderMark mark{};
  std::memcpy(mark.data(), mac.data(), mark.size());
  return mark;
}

struct HeldFileKeys {
  struct OfHolder {
    std::multimap<HeaderMark, FileKey> keys;  // anybody can store a wrong key under a right mark
    std::set<std::string> recipients;
  };
  base::Mutex mutex;
  std::map<Point, OfHolder> by_holder ABSL_GUARDED_BY(mutex);
};

// Never destroyed, since threads may outlive main().
HeldFileKeys& TheHeldFileKeys() {
  static auto* const held = new HeldFileKeys;
  return *held;
}

}  // namespace

absl::StatusOr<MarkedFileKey> FileKeyOf(std::string_view header,
                                        std::span<const Identity> identities) {
  ASSIGN_OR_RETURN(const FileKey key, OpenHeader(header, identities));
  ASSIGN_OR_RETURN(const Header parsed, ParseHeader(header));
  return MarkedFileKey{MarkOfHeader(parsed.mac), key};
}

Secret EncodeFileKeys(std::span<const MarkedFileKey> keys) {
  std::string bytes;
  bytes.reserve(keys.size() * kMarkedKeyBytes);  // a string that grows would leave the keys behind
  for (const MarkedFileKey& one : keys) {
    bytes.append(reinterpret_cast<const char*>(one.mark.data()), one.mark.size());
    bytes.append(reinterpret_cast<const char*>(one.key.data()), FileKey::size());
  }
  return Secret(std::move(bytes));
}

absl::StatusOr<std::vector<MarkedFileKey>> DecodeFileKeys(std::string_view bytes) {
  if (bytes.size() % kMarkedKeyBytes != 0) return absl::DataLossError("it is no list of file keys");
  std::vector<MarkedFileKey> keys(bytes.size() / kMarkedKeyBytes);
  for (MarkedFileKey& one : keys) {
    std::memcpy(one.mark.data(), bytes.data(), one.mark.size());
    std::memcpy(one.key.data(), bytes.data() + one.mark.size(), FileKey::size());
    bytes.remove_prefix(kMarkedKeyBytes);
  }
  return keys;
}

void RememberFileKeys(const Identity& holder, std::span<const MarkedFileKey> keys,
                      const std::vector<std::string>& recipients) {
  HeldFileKeys& held = TheHeldFileKeys();
  const base::MutexLock lock(held.mutex);
  HeldFileKeys::OfHolder& own = held.by_holder[holder.recipient().point()];
  own.recipients.insert(recipients.begin(), recipients.end());
  for (const MarkedFileKey& one : keys) {
    const auto [first, end] = own.keys.equal_range(one.mark);
    const auto is_same = [&](const auto& known) {
      return EqualInConstantTime(known.second.span(), one.key.span());
    };
    if (std::none_of(first, end, is_same)) own.keys.emplace(one.mark, one.key);
  }
}

std::vector<FileKey> RememberedFileKeys(const Identity& holder, const base::Digest& mac) {
  HeldFileKeys& held = TheHeldFileKeys();
  const base::MutexLock lock(held.mutex);
  std::vector<FileKey> found;
  const auto own = held.by_holder.find(holder.recipient().point());
  if (own == held.by_holder.end()) return found;
  for (auto [one, end] = own->second.keys.equal_range(MarkOfHeader(mac)); one != end; ++one)
    found.push_back(one->second);
  return found;
}

std::vector<std::string> RecipientsOpenedBy(std::span<const Identity> identities) {
  HeldFileKeys& held = TheHeldFileKeys();
  const base::MutexLock lock(held.mutex);
  std::vector<std::string> all;
  for (const Identity& identity : identities) {
    all.push_back(identity.recipient().ToString());
    if (const auto own = held.by_holder.find(identity.recipient().point());
        own != held.by_holder.end()) {
      all.insert(all.end(), own->second.recipients.begin(), own->second.recipients.end());
    }
  }
  return all;
}

}  // namespace vault
