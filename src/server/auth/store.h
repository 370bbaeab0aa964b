// The replicated auth state: users, roles, the auth revision and whether auth is on, kept in the
// buckets auth, authUsers and authRoles as etcd keeps them; and the simple tokens, which are in
// memory only. The apply thread changes it, within an entry; any thread reads.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "auth/identity.h"
#include "auth/records.h"
#include "base/clock.h"

namespace mvcc {
class Backend;
}

namespace auth {

struct Policy;
class TokenTable;

class Store {
 public:
  // `backend` and `clock` outlive it. A simple token expires when it is not used for `token_ttl`.
  Store(mvcc::Backend& backend, const base::Clock& clock, base::Duration token_ttl);
  ~Store();

  // --- apply thread ---
  // At start, and after the db file was replaced. DataLoss for a damaged record.
  absl::Status Load();
  // policy() without a lock; valid until the next change.
  const Policy& current() const { return *policy_; }

  // The caller's rights are checked before. An error is one of errors.h, and changes nothing.
  absl::Status Enable();
  void Disable();
  // `encoded_hash` is the bcrypt hash in base64.
  absl::Status AddUser(std::string_view name, std::string_view encoded_hash, bool no_password);
  absl::Status DeleteUser(std::string_view name);
  absl::Status ChangePassword(std::string_view name, std::string_view encoded_hash);
  absl::Status GrantRole(std::string_view user_name, std::string_view role);
  absl::Status RevokeRole(std::string_view user_name, std::string_view role);
  absl::Status AddRole(std::string_view name);
  absl::Status DeleteRole(std::string_view name);
  absl::Status GrantPermission(std::string_view role_name, Permission permission);
  absl::Status RevokePermission(std::string_view role_name, std::string_view key,
                                std::string_view range_end);
  // The Authenticate entry at `entry_index`; its proposer has checked the password. Returns the
  // simple token, or "" if `prefix` is empty because the proposer issues JWTs.
  absl::StatusOr<std::string> Login(std::string_view name, std::string_view prefix,
                                    uint64_t entry_index);

  // --- any thread ---
  bool enabled() const { return enabled_.load(std::memory_order_acquire); }
  uint64_t revision() const { return revision_.load(std::memory_order_acquire); }
  // Changes whenever the policy does. The revision does not: enabling auth leaves it as it is.
  uint64_t generation() const { return generation_.load(std::memory_order_acquire); }
  // At least as new as what the three above have returned.
  std::shared_ptr<const Policy> policy() const;
  // The token's user at the current revision. Restarts the token's TTL.
  std::optional<Identity> UseSimpleToken(std::string_view token) const;
  // For what the member proposes itself, such as the revocation of an expired lease.
  Identity RootIdentity() const;

 private:
  // A copy of the policy at the next revision, to be edited and committed.
  Policy Next() const;
  void Commit(Policy next);
  void Publish(Policy next);
  void SaveUser(User user, Policy* next);
  void SaveRole(Role role, Policy* next);
  void SaveRevision(uint64_t value);
  void DropTokensOf(std::string_view user);

  mvcc::Backend& backend_;
  const base::Clock& clock_;
  const base::Duration token_ttl_;
  const std::unique_ptr<TokenTable> tokens_;
  mutable std::mutex mutex_;
  std::shared_ptr<const Policy> policy_;  // written under mutex_, by the apply thread only
  std::atomic<bool> enabled_{false};
  std::atomic<uint64_t> revision_{1};
  std::atomic<uint64_t> generation_{0};
};

}  // namespace auth
