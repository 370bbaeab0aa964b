#include "auth/policy.h"

#include <utility>
#include <vector>

#include "auth/errors.h"

namespace auth {

const User* Policy::FindUser(std::string_view name) const {
  const auto it = accounts.find(name);
  return it == accounts.end() ? nullptr : &it->second->user;
}

const Role* Policy::FindRole(std::string_view name) const {
  const auto it = roles.find(name);
  return it == roles.end() ? nullptr : it->second.get();
}

absl::Status Policy::CheckKeys(const Identity& who, Access access, std::string_view key,
                               std::string_view range_end) const {
  if (!enabled) return absl::OkStatus();
  if (who.revision == 0) return UserEmptyError();
  if (who.revision < revision) return OldRevisionError();
  const auto it = accounts.find(who.user);
  if (it == accounts.end()) return PermissionDeniedError();
  const Account& account = *it->second;
  const KeyRanges& ranges = access == Access::kRead ? account.readable : account.writable;
  if (account.is_admin || ranges.Covers(key, range_end)) return absl::OkStatus();
  return PermissionDeniedError();
}

bool Policy::StillReads(const Account& earlier, std::string_view key,
                        std::string_view range_end) const {
  if (!enabled) return true;
  const auto it = accounts.find(earlier.user.name);
  if (it == accounts.end()) return false;
  const Account& account = *it->second;
  return account.known_since_revision == earlier.known_since_revision &&
         (account.is_admin || account.readable.Covers(key, range_end));
}

absl::Status Policy::CheckAdmin(const Identity& who) const {
  if (!enabled) return absl::OkStatus();
  if (who.user.empty()) return UserEmptyError();
  const auto it = accounts.find(who.user);
  if (it == accounts.end()) return UserNotFoundError();
  return it->second->is_admin ? absl::OkStatus() : PermissionDeniedError();
}

void Policy::SetUser(User user) {
  using Type = Permission::Type;
  std::vector<const Permission*> reads;
  std::vector<const Permission*> writes;
  for (const std::string& name : user.roles) {
    const Role* role = FindRole(name);
    if (role == nullptr) continue;  // the root role needs no record
    for (const Permission& p : role->permissions) {
      if (p.type == Type::kRead || p.type == Type::kReadWrite) reads.push_back(&p);
      if (p.type == Type::kWrite || p.type == Type::kReadWrite) writes.push_back(&p);
    }
  }
  auto account = std::make_shared<Account>();
  const auto old = accounts.find(user.name);
  account->known_since_revision =
      old == accounts.end() ? revision : old->second->known_since_revision;
  account->is_admin = user.HasRole(kRoot);
  account->readable = KeyRanges(reads);
  account->writable = KeyRanges(writes);
  account->user = std::move(user);
  accounts[account->user.name] = account;
}

void Policy::SetRole(Role role) {
  const auto shared = std::make_shared<const Role>(std::move(role));
  roles[shared->name] = shared;
  for (const auto& [name, account] : accounts) {
    if (account->user.HasRole(shared->name)) SetUser(account->user);
  }
}

}  // namespace auth
