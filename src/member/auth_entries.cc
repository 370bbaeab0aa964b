#include "member/auth_entries.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/views.h"
#include "proto/auth.pb.h"

namespace member {
namespace {

using mvcc::Bucket;

constexpr std::string_view kRoot = "root";

// As Go's base64.StdEncoding: padding is required, line ends are ignored.
std::optional<std::string> DecodeBase64(std::string_view encoded) {
  constexpr std::string_view kAlphabet =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  std::string text(encoded);
  std::erase_if(text, [](char c) { return c == '\r' || c == '\n'; });
  if (text.size() % 4 != 0) return std::nullopt;
  for (int i = 0; i < 2 && text.ends_with('='); ++i) text.pop_back();

  std::string bytes;
  uint32_t bits = 0;
  int bit_count = 0;
  for (const char c : text) {
    const size_t digit = kAlphabet.find(c);
    if (digit == std::string_view::npos) return std::nullopt;
    bits = bits << 6 | static_cast<uint32_t>(digit);
    bit_count += 6;
    if (bit_count < 8) continue;
    bit_count -= 8;
    bytes.push_back(static_cast<char>(bits >> bit_count));
  }
  return bytes;
}

// The hash to store; nullopt when etcd refuses the request.
absl::StatusOr<std::optional<std::string>> PasswordHash(std::string_view plain,
                                                        std::string_view hashed) {
  if (!plain.empty() && hashed.empty())
    return absl::UnimplementedError("it sets a password in the form that etcd used before 3.5");
  return DecodeBase64(hashed);
}

bool HasRole(const authpb::User& user, std::string_view role) {
  return std::find(user.roles().begin(), user.roles().end(), role) != user.roles().end();
}

// Whether anything was removed.
template <typename Repeated, typename Predicate>
bool RemoveIf(Repeated* items, Predicate matches) {
  const auto end = std::remove_if(items->begin(), items->end(), matches);
  if (end == items->end()) return false;
  items->erase(end, items->end());
  return true;
}

bool RemoveRole(std::string_view role, authpb::User* user) {
  return RemoveIf(user->mutable_roles(), [role](const std::string& held) { return held == role; });
}

// One request against the auth buckets. Each operation returns whether it changed anything, and
// reads all that it needs before it writes.
class AuthChange {
 public:
  AuthChange(mvcc::Backend& backend, std::string_view message)
      : backend_(backend), view_(backend.View()), message_(message), name_(Text(1)) {}

  absl::StatusOr<bool> Run(RequestKind kind) {
    switch (kind) {
      case RequestKind::kAuthEnable:
        return Enable();
      case RequestKind::kAuthUserAdd:
        return AddUser();
      case RequestKind::kAuthUserDelete:
        return DeleteUser();
      case RequestKind::kAuthUserChangePassword:
        return ChangePassword();
      case RequestKind::kAuthUserGrantRole:
        return GrantRole();
      case RequestKind::kAuthUserRevokeRole:
        return RevokeRole();
      case RequestKind::kAuthRoleAdd:
        return AddRole();
      case RequestKind::kAuthRoleDelete:
        return DeleteRole();
      case RequestKind::kAuthRoleGrantPermission:
        return GrantPermission();
      case RequestKind::kAuthRoleRevokePermission:
        return RevokePermission();
      // Reads, and what has no effect while auth is off.
      case RequestKind::kAuthDisable:
      case RequestKind::kAuthenticate:
      case RequestKind::kAuthStatus:
      case RequestKind::kAuthUserGet:
      case RequestKind::kAuthUserList:
      case RequestKind::kAuthRoleList:
      case RequestKind::kAuthRoleGet:
        return false;
      default:
        return absl::UnimplementedError("it is an auth request of a newer release");
    }
  }

 private:
  std::string_view Text(uint32_t field) const { return BytesField(message_, field).value_or(""); }

  absl::Status Damaged(Bucket bucket, std::string_view name) const {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "db file {}: bucket {}: the record of {} is damaged", backend_.path(),
                            mvcc::BucketName(bucket), base::JsonString(name));
  }

  template <typename Record>
  absl::StatusOr<std::optional<Record>> Load(Bucket bucket, std::string_view name) const {
    if (name.empty()) return std::nullopt;
    ASSIGN_OR_RETURN(const auto stored, view_->Get(bucket, name));
    if (!stored) return std::nullopt;
    Record record;
    if (!record.ParseFromString(*stored)) return Damaged(bucket, name);
    return record;
  }
  absl::StatusOr<std::optional<authpb::User>> LoadUser(std::string_view name) const {
    return Load<authpb::User>(Bucket::kAuthUsers, name);
  }
  absl::StatusOr<std::optional<authpb::Role>> LoadRole(std::string_view name) const {
    return Load<authpb::Role>(Bucket::kAuthRoles, name);
  }
  bool Save(const authpb::User& user) {
    backend_.Put(Bucket::kAuthUsers, user.name(), user.SerializeAsString());
    return true;
  }
  bool Save(const authpb::Role& role) {
    backend_.Put(Bucket::kAuthRoles, role.name(), role.SerializeAsString());
    return true;
  }

  absl::StatusOr<bool> Enable() {
    ASSIGN_OR_RETURN(const auto root, LoadUser(kRoot));
    if (!root || !HasRole(*root, kRoot)) return false;
    return absl::UnimplementedError(
        "it enables auth, which this release cannot enforce: run etcd on this data directory");
  }

  absl::StatusOr<bool> AddUser() {
    ASSIGN_OR_RETURN(const auto existing, LoadUser(name_));
    if (name_.empty() || existing) return false;
    authpb::User user;
    user.set_name(name_);
    user.mutable_options()->set_no_password(VarintField(Text(3), 1) != 0);
    if (!user.options().no_password()) {
      ASSIGN_OR_RETURN(const auto hash, PasswordHash(Text(2), Text(4)));
      if (!hash) return false;
      user.set_password(*hash);
    }
    return Save(user);
  }

  absl::StatusOr<bool> DeleteUser() {
    ASSIGN_OR_RETURN(const auto user, LoadUser(name_));
    if (user) backend_.Delete(Bucket::kAuthUsers, name_);
    return user.has_value();
  }

  absl::StatusOr<bool> ChangePassword() {
    ASSIGN_OR_RETURN(auto user, LoadUser(name_));
    if (!user) return false;
    user->clear_password();
    if (!user->options().no_password()) {
      ASSIGN_OR_RETURN(const auto hash, PasswordHash(Text(2), Text(3)));
      if (!hash) return false;
      user->set_password(*hash);
    }
    return Save(*user);
  }

  absl::StatusOr<bool> GrantRole() {
    const std::string_view role_name = Text(2);
    ASSIGN_OR_RETURN(auto user, LoadUser(name_));
    ASSIGN_OR_RETURN(const auto role, LoadRole(role_name));
    if (!user || (!role && role_name != kRoot) || HasRole(*user, role_name)) return false;
    user->add_roles(std::string(role_name));
    std::sort(user->mutable_roles()->begin(), user->mutable_roles()->end());
    return Save(*user);
  }

  absl::StatusOr<bool> RevokeRole() {
    ASSIGN_OR_RETURN(auto user, LoadUser(name_));
    return user && RemoveRole(Text(2), &*user) && Save(*user);
  }

  absl::StatusOr<bool> AddRole() {
    ASSIGN_OR_RETURN(const auto existing, LoadRole(name_));
    if (name_.empty() || existing) return false;
    authpb::Role role;
    role.set_name(name_);
    return Save(role);
  }

  absl::StatusOr<bool> DeleteRole() {
    ASSIGN_OR_RETURN(const auto role, LoadRole(name_));
    if (!role) return false;
    std::vector<authpb::User> holders;
    absl::Status damage;
    const auto collect = [&](std::string_view name, std::string_view stored) {
      authpb::User user;
      if (!user.ParseFromString(std::string(stored))) damage = Damaged(Bucket::kAuthUsers, name);
      if (RemoveRole(name_, &user)) holders.push_back(std::move(user));
      return damage.ok();
    };
    RETURN_IF_ERROR(view_->ForEach(Bucket::kAuthUsers, collect));
    RETURN_IF_ERROR(damage);

    backend_.Delete(Bucket::kAuthRoles, name_);
    for (const authpb::User& user : holders) Save(user);
    return true;
  }

  absl::StatusOr<bool> GrantPermission() {
    const auto type = static_cast<int32_t>(VarintField(Text(2), 1));
    const std::string key(BytesField(Text(2), 2).value_or(""));
    const std::string end(BytesField(Text(2), 3).value_or(""));
    const bool valid = !key.empty() && (end.empty() || key < end || end == std::string(1, '\0'));
    ASSIGN_OR_RETURN(auto role, LoadRole(name_));
    if (!valid || !role) return false;

    // Like etcd, this looks only at the first permission of that key.
    auto& all = *role->mutable_keypermission();
    const auto first = std::find_if(all.begin(), all.end(),
                                    [&](const authpb::Permission& p) { return p.key() >= key; });
    const bool update = first != all.end() && first->key() == key && first->range_end() == end;
    authpb::Permission* permission = update ? &*first : all.Add();
    permission->set_key(key);
    permission->set_range_end(end);
    permission->set_permtype(static_cast<authpb::Permission::Type>(type));
    std::stable_sort(all.pointer_begin(), all.pointer_end(),
                     [](const auto* a, const auto* b) { return a->key() < b->key(); });
    return Save(*role);
  }

  absl::StatusOr<bool> RevokePermission() {
    ASSIGN_OR_RETURN(auto role, LoadRole(name_));
    const auto matches = [this](const authpb::Permission& permission) {
      return permission.key() == Text(2) && permission.range_end() == Text(3);
    };
    return role && RemoveIf(role->mutable_keypermission(), matches) && Save(*role);
  }

  mvcc::Backend& backend_;
  const mvcc::ViewPtr view_;
  const std::string_view message_;
  const std::string name_;  // field 1 of every request: the user or role that it changes
};

}  // namespace

bool IsAuthRequest(const RequestView& request) {
  return request.kind >= RequestKind::kAuthEnable && request.kind < RequestKind::kClusterVersionSet;
}

absl::Status ApplyAuthRequest(const RequestView& request, mvcc::Backend& backend) {
  ASSIGN_OR_RETURN(const auto stored, backend.View()->Get(Bucket::kAuth, "authRevision"));
  ASSIGN_OR_RETURN(const bool changed, AuthChange(backend, request.message).Run(request.kind));
  if (!changed) return absl::OkStatus();

  // etcd writes revision 1 at its first start.
  const uint64_t revision = stored && stored->size() == 8 ? base::LoadBe64(stored->data()) : 0;
  std::string next(8, '\0');
  base::StoreBe64(next.data(), std::max<uint64_t>(revision, 1) + 1);
  backend.Put(Bucket::kAuth, "authRevision", next);
  return absl::OkStatus();
}

}  // namespace member
