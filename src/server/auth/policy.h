// Users, roles and whether auth is on, at one auth revision, and who may do what under them.
// Immutable once published, and then thread-safe. Every check passes while auth is off.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "auth/identity.h"
#include "auth/key_ranges.h"
#include "auth/records.h"

namespace auth {

enum class Access { kRead, kWrite };

// A user with the rights that its roles give.
struct Account {
  User user;
  // Tells it from a deleted user of the same name. It is not stored.
  uint64_t known_since_revision = 0;
  bool is_admin = false;
  KeyRanges readable;
  KeyRanges writable;
};

struct Policy {
  bool enabled = false;
  uint64_t revision = 1;
  // Consecutive policies share what did not change.
  std::map<std::string, std::shared_ptr<const Account>, std::less<>> accounts;
  std::map<std::string, std::shared_ptr<const Role>, std::less<>> roles;

  // Null if there is none.
  const User* FindUser(std::string_view name) const;
  const Role* FindRole(std::string_view name) const;

  absl::Status CheckKeys(const Identity& who, Access access, std::string_view key,
                         std::string_view range_end = {}) const;
  // Whether the user of `earlier`, an account of this or an older policy, may read these keys.
  bool StillReads(const Account& earlier, std::string_view key, std::string_view range_end) const;
  // The root role. As in etcd, the identity's revision may be old.
  absl::Status CheckAdmin(const Identity& who) const;

  // Adds or replaces a user; its roles are looked up now.
  void SetUser(User user);
  // Adds or replaces a role, and updates the users that have it.
  void SetRole(Role role);
};

}  // namespace auth
