#include "auth/store.h"

#include <algorithm>
#include <utility>

#include "auth/errors.h"
#include "auth/permission_order.h"
#include "auth/policy.h"
#include "auth/simple_token.h"
#include "auth/token_table.h"
#include "base/base64.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "mvcc/backend.h"

namespace auth {
namespace {

using mvcc::Bucket;

constexpr std::string_view kEnabledKey = "authEnabled";
constexpr std::string_view kRevisionKey = "authRevision";
constexpr std::string_view kOn = "\x01";
constexpr std::string_view kOff("\0", 1);
constexpr size_t kSimpleTokensMax = 1 << 20;

absl::Status DamagedRecord(const mvcc::Backend& backend, Bucket bucket, std::string_view key) {
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "db file {}: bucket {}: the record of {} is damaged", backend.path(),
                          mvcc::BucketName(bucket), base::JsonString(key));
}

template <typename Decode, typename Take>
absl::Status LoadRecords(const mvcc::Backend& backend, Bucket bucket, Decode decode, Take take) {
  absl::Status damage;
  const auto visit = [&](std::string_view name, std::string_view stored) {
    auto record = decode(stored);
    if (!record || record->name != name) {
      damage = DamagedRecord(backend, bucket, name);
      return false;
    }
    take(*std::move(record));
    return true;
  };
  RETURN_IF_ERROR(backend.View()->ForEach(bucket, visit));
  return damage;
}

absl::Status SetPassword(std::string_view encoded_hash, User* user) {
  user->password_hash.clear();
  if (user->no_password) return absl::OkStatus();
  auto hash = base::DecodeBase64(encoded_hash);
  if (!hash) return NoPasswordUserError();
  user->password_hash = *std::move(hash);
  return absl::OkStatus();
}

bool HasValidRange(const Permission& p) {
  return !p.key.empty() && (p.range_end.empty() || p.range_end == kOpenEnd || p.key < p.range_end);
}

}  // namespace

Store::Store(mvcc::Backend& backend, const base::Clock& clock, base::Duration token_ttl)
    : backend_(backend),
      clock_(clock),
      token_ttl_(token_ttl),
      tokens_(std::make_unique<TokenTable>(kSimpleTokensMax)),
      policy_(std::make_shared<Policy>()) {}

Store::~Store() = default;

absl::Status Store::Load() {
  Policy loaded;
  ASSIGN_OR_RETURN(const auto flag, backend_.View()->Get(Bucket::kAuth, kEnabledKey));
  // Reading a damaged flag as "off" would let everybody in.
  if (flag && *flag != kOn && *flag != kOff)
    return DamagedRecord(backend_, Bucket::kAuth, kEnabledKey);
  loaded.enabled = flag == kOn;
  ASSIGN_OR_RETURN(const auto stored, backend_.View()->Get(Bucket::kAuth, kRevisionKey));
  if (stored && stored->size() != 8) return DamagedRecord(backend_, Bucket::kAuth, kRevisionKey);
  const uint64_t stored_revision = stored ? base::LoadBe64(stored->data()) : 0;
  loaded.revision = std::max<uint64_t>(stored_revision, 1);
  RETURN_IF_ERROR(LoadRecords(backend_, Bucket::kAuthRoles, DecodeRole,
                              [&loaded](Role role) { loaded.SetRole(std::move(role)); }));
  RETURN_IF_ERROR(LoadRecords(backend_, Bucket::kAuthUsers, DecodeUser, [&](User user) {
    // With another password, it may have been deleted and added within a received snapshot.
    const auto old = policy_->accounts.find(user.name);
    if (old != policy_->accounts.end() && old->second->user.password_hash == user.password_hash)
      loaded.accounts.insert(*old);
    loaded.SetUser(std::move(user));
  }));

  // An etcd member that received this db as a snapshot would count from 0.
  if (stored_revision == 0) SaveRevision(loaded.revision);

  // A received snapshot stands for entries that would have dropped these tokens.
  tokens_->RemoveIf([&](const Identity& who) {
    const User* before = policy_->FindUser(who.user);
    const User* after = loaded.FindUser(who.user);
    return !loaded.enabled || before == nullptr || after == nullptr ||
           before->password_hash != after->password_hash;
  });
  Publish(std::move(loaded));
  return absl::OkStatus();
}

absl::Status Store::Enable() {
  if (policy_->enabled) return absl::OkStatus();
  const User* root = policy_->FindUser(kRoot);
  if (root == nullptr) return NoRootUserError();
  if (!root->HasRole(kRoot)) return NoRootRoleError();
  Policy next = *policy_;
  next.enabled = true;
  backend_.Put(Bucket::kAuth, kEnabledKey, kOn);
  Publish(std::move(next));
  return absl::OkStatus();
}

void Store::Disable() {
  if (!policy_->enabled) return;
  Policy next = Next();
  next.enabled = false;
  backend_.Put(Bucket::kAuth, kEnabledKey, kOff);
  Commit(std::move(next));
  tokens_->RemoveIf([](const Identity&) { return true; });
}

absl::Status Store::AddUser(std::string_view name, std::string_view encoded_hash,
                            bool no_password) {
  if (name.empty()) return UserEmptyError();
  if (name.size() > kNameBytesMax) return NameTooLongError();
  if (policy_->FindUser(name) != nullptr) return UserExistsError();
  User user{.name = std::string(name), .no_password = no_password};
  RETURN_IF_ERROR(SetPassword(encoded_hash, &user));
  Policy next = Next();
  SaveUser(std::move(user), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::DeleteUser(std::string_view name) {
  if (policy_->enabled && name == kRoot) return InvalidManagementError();
  if (policy_->FindUser(name) == nullptr) return UserNotFoundError();
  DropTokensOf(name);
  Policy next = Next();
  next.accounts.erase(std::string(name));
  backend_.Delete(Bucket::kAuthUsers, name);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::ChangePassword(std::string_view name, std::string_view encoded_hash) {
  const User* found = policy_->FindUser(name);
  if (found == nullptr) return UserNotFoundError();
  User user = *found;
  RETURN_IF_ERROR(SetPassword(encoded_hash, &user));
  DropTokensOf(name);
  Policy next = Next();
  SaveUser(std::move(user), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::GrantRole(std::string_view user_name, std::string_view role) {
  const User* found = policy_->FindUser(user_name);
  if (found == nullptr) return UserNotFoundError();
  if (role != kRoot && policy_->FindRole(role) == nullptr) return RoleNotFoundError();
  if (found->HasRole(role)) return absl::OkStatus();
  User user = *found;
  user.roles.emplace_back(role);
  std::sort(user.roles.begin(), user.roles.end());
  Policy next = Next();
  SaveUser(std::move(user), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::RevokeRole(std::string_view user_name, std::string_view role) {
  if (policy_->enabled && user_name == kRoot && role == kRoot) return InvalidManagementError();
  const User* found = policy_->FindUser(user_name);
  if (found == nullptr) return UserNotFoundError();
  User user = *found;
  if (std::erase(user.roles, role) == 0) return RoleNotGrantedError();
  Policy next = Next();
  SaveUser(std::move(user), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::AddRole(std::string_view name) {
  if (name.empty()) return RoleEmptyError();
  if (name.size() > kNameBytesMax) return NameTooLongError();
  if (policy_->FindRole(name) != nullptr) return RoleExistsError();
  Policy next = Next();
  SaveRole({.name = std::string(name)}, &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::DeleteRole(std::string_view name) {
  if (policy_->enabled && name == kRoot) return InvalidManagementError();
  if (policy_->FindRole(name) == nullptr) return RoleNotFoundError();
  Policy next = Next();
  next.roles.erase(std::string(name));
  backend_.Delete(Bucket::kAuthRoles, name);
  for (const auto& [user_name, account] : policy_->accounts) {
    if (!account->user.HasRole(name)) continue;
    User user = account->user;
    std::erase(user.roles, name);
    SaveUser(std::move(user), &next);
  }
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::GrantPermission(std::string_view role_name, Permission permission) {
  if (!HasValidRange(permission)) return InvalidManagementError();
  const Role* found = policy_->FindRole(role_name);
  if (found == nullptr) return RoleNotFoundError();
  Role role = *found;

  // Like etcd, this looks only at the first permission with that key.
  const auto first = std::find_if(role.permissions.begin(), role.permissions.end(),
                                  [&](const Permission& p) { return p.key == permission.key; });
  if (first != role.permissions.end() && first->range_end == permission.range_end) {
    first->type = permission.type;
  } else {
    InsertPermission(std::move(permission), &role.permissions);
  }
  Policy next = Next();
  SaveRole(std::move(role), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::Status Store::RevokePermission(std::string_view role_name, std::string_view key,
                                     std::string_view range_end) {
  const Role* found = policy_->FindRole(role_name);
  if (found == nullptr) return RoleNotFoundError();
  Role role = *found;
  const auto matches = [&](const Permission& p) {
    return p.key == key && p.range_end == range_end;
  };
  if (std::erase_if(role.permissions, matches) == 0) return PermissionNotGrantedError();
  Policy next = Next();
  SaveRole(std::move(role), &next);
  Commit(std::move(next));
  return absl::OkStatus();
}

absl::StatusOr<std::string> Store::Login(std::string_view name, std::string_view prefix,
                                         uint64_t entry_index) {
  if (!policy_->enabled) return NotEnabledError();
  const User* user = policy_->FindUser(name);
  if (user == nullptr || user->no_password) return AuthFailedError();
  if (prefix.empty()) return std::string();  // anybody could guess such a token
  std::string token = SimpleToken(prefix, entry_index);
  const base::Duration now = clock_.Monotonic();
  tokens_->Add(token, {.user = user->name}, now, now + token_ttl_);
  return token;
}

std::shared_ptr<const Policy> Store::policy() const {
  const std::lock_guard lock(mutex_);
  return policy_;
}

std::optional<Identity> Store::UseSimpleToken(std::string_view token) const {
  // Read first: tokens are dropped before the revision rises, so a token never gets the revision
  // at which it is invalid.
  const uint64_t at = revision();
  std::optional<Identity> who = tokens_->Find(token, clock_.Monotonic(), token_ttl_);
  if (who) who->revision = at;
  return who;
}

Identity Store::RootIdentity() const {
  if (!enabled()) return {};
  return {.user = std::string(kRoot), .revision = revision()};
}

Policy Store::Next() const {
  Policy next = *policy_;
  ++next.revision;
  return next;
}

void Store::Commit(Policy next) {
  SaveRevision(next.revision);
  Publish(std::move(next));
}

void Store::Publish(Policy next) {
  auto other = std::make_shared<const Policy>(std::move(next));
  const std::lock_guard lock(mutex_);
  policy_.swap(other);
  revision_.store(policy_->revision, std::memory_order_release);
  enabled_.store(policy_->enabled, std::memory_order_release);
  generation_.fetch_add(1, std::memory_order_release);
}

void Store::SaveUser(User user, Policy* next) {
  backend_.Put(Bucket::kAuthUsers, user.name, EncodeUser(user));
  next->SetUser(std::move(user));
}

void Store::SaveRole(Role role, Policy* next) {
  backend_.Put(Bucket::kAuthRoles, role.name, EncodeRole(role));
  next->SetRole(std::move(role));
}

void Store::SaveRevision(uint64_t value) {
  char bytes[8];
  base::StoreBe64(bytes, value);
  backend_.Put(Bucket::kAuth, kRevisionKey, {bytes, sizeof bytes});
}

void Store::DropTokensOf(std::string_view user) {
  tokens_->RemoveIf([user](const Identity& who) { return who.user == user; });
}

}  // namespace auth
