#include "bundle/accounts.h"

#include <grp.h>
#include <pwd.h>

#include <cstddef>
#include <vector>

namespace bundle {
namespace {

constexpr size_t kAccountBytesMax = size_t{1} << 20;

// Calls `use` with the account, if `get` finds one.
template <typename Account, typename Get, typename Id, typename Use>
void WithAccount(Get get, Id id, Use use) {
  std::vector<char> buffer(kAccountBytesMax);
  Account account{};
  Account* found = nullptr;
  if (get(id, &account, buffer.data(), buffer.size(), &found) == 0 && found != nullptr)
    use(account);
}

}  // namespace

void NameOwners(Entry* entry) {
  if (entry->uid != 0) {
    WithAccount<passwd>(::getpwuid_r, static_cast<uid_t>(entry->uid),
                        [&](const passwd& one) { entry->user = one.pw_name; });
  }
  if (entry->gid != 0) {
    WithAccount<group>(::getgrgid_r, static_cast<gid_t>(entry->gid),
                       [&](const group& one) { entry->group = one.gr_name; });
  }
}

void NumberOwners(Entry* entry) {
  if (!entry->user.empty()) {
    entry->uid = 0;
    WithAccount<passwd>(::getpwnam_r, entry->user.c_str(),
                        [&](const passwd& one) { entry->uid = one.pw_uid; });
  }
  if (!entry->group.empty()) {
    entry->gid = 0;
    WithAccount<group>(::getgrnam_r, entry->group.c_str(),
                       [&](const group& one) { entry->gid = one.gr_gid; });
  }
}

}  // namespace bundle
