#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "auth/errors.h"
#include "base/log.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/apply/requests.h"
#include "member/views.h"

namespace member {
namespace {

std::string_view TextField(std::string_view message, uint32_t field) {
  return BytesField(message, field).value_or("");
}

// One request against the auth store. Field 1 of each is the user or role that it is about, and
// field 2 of each response is what it returns.
class AuthRequest {
 public:
  explicit AuthRequest(const ApplyContext& c)
      : c_(c), store_(c.state.auth()), policy_(store_.current()), name_(Text(1)) {}

  // The body of the response.
  absl::StatusOr<std::string> Run() {
    switch (c_.request.kind) {
      case RequestKind::kAuthenticate:
        return Login();
      case RequestKind::kAuthStatus:
        return State();
      case RequestKind::kAuthUserGet:
        return GetUser();
      case RequestKind::kAuthRoleGet:
        return GetRole();
      case RequestKind::kAuthUserList:
        return List(policy_.accounts);
      case RequestKind::kAuthRoleList:
        return List(policy_.roles);
      default:
        RETURN_IF_ERROR(Change());
        return std::string();
    }
  }

 private:
  std::string_view Text(uint32_t field) const { return TextField(c_.request.message, field); }

  absl::StatusOr<std::string> Login() {
    ASSIGN_OR_RETURN(const std::string token, store_.Login(name_, Text(3), c_.index));
    std::string body;
    base::wire::AppendNonEmpty(&body, 2, token);
    return body;
  }

  std::string State() const {
    std::string body;
    base::wire::AppendNonZero(&body, 2, policy_.enabled ? 1 : 0);
    base::wire::AppendNonZero(&body, 3, policy_.revision);
    return body;
  }

  absl::StatusOr<std::string> GetUser() const {
    if (name_ != c_.caller.user) RETURN_IF_ERROR(policy_.CheckAdmin(c_.caller));
    const auth::User* user = policy_.FindUser(name_);
    if (user == nullptr) return auth::UserNotFoundError();
    std::string body;
    for (const std::string& role : user->roles) base::wire::AppendBytes(&body, 2, role);
    return body;
  }

  absl::StatusOr<std::string> GetRole() const {
    const auth::User* caller = policy_.FindUser(c_.caller.user);
    if (caller == nullptr || !caller->HasRole(name_))
      RETURN_IF_ERROR(policy_.CheckAdmin(c_.caller));
    const auth::Role* role = policy_.FindRole(name_);
    if (role == nullptr) return auth::RoleNotFoundError();

    const std::vector<auth::Permission> everything = {
        {.type = auth::Permission::Type::kReadWrite, .range_end = std::string(auth::kOpenEnd)}};
    std::string body;
    for (const auth::Permission& permission : name_ == auth::kRoot ? everything : role->permissions)
      base::wire::AppendBytes(&body, 2, auth::EncodePermission(permission));
    return body;
  }

  template <typename ByName>
  absl::StatusOr<std::string> List(const ByName& all) const {
    RETURN_IF_ERROR(policy_.CheckAdmin(c_.caller));
    std::string body;
    for (const auto& [name, record] : all) base::wire::AppendBytes(&body, 2, name);
    return body;
  }

  // Ends the life of policy_.
  absl::Status Change() {
    RETURN_IF_ERROR(policy_.CheckAdmin(c_.caller));
    switch (c_.request.kind) {
      case RequestKind::kAuthEnable:
        RETURN_IF_ERROR(store_.Enable());
        LOG_INFO("enabled authentication");
        return absl::OkStatus();
      case RequestKind::kAuthDisable:
        store_.Disable();
        LOG_INFO("disabled authentication");
        return absl::OkStatus();
      case RequestKind::kAuthUserAdd:
        return Logged(AddUser(), "added a user", "user-name");
      case RequestKind::kAuthUserDelete:
        return Logged(store_.DeleteUser(name_), "deleted a user", "user-name");
      case RequestKind::kAuthUserChangePassword:
        RETURN_IF_ERROR(RefusePlainPassword(Text(3)));
        return Logged(store_.ChangePassword(name_, Text(3)), "changed a password of a user",
                      "user-name");
      case RequestKind::kAuthUserGrantRole:
        RETURN_IF_ERROR(store_.GrantRole(name_, Text(2)));
        LOG_INFO("granted a role to a user", {"user-name", name_}, {"added-role-name", Text(2)});
        return absl::OkStatus();
      case RequestKind::kAuthUserRevokeRole:
        RETURN_IF_ERROR(store_.RevokeRole(name_, Text(2)));
        LOG_INFO("revoked a role from a user", {"user-name", name_},
                 {"revoked-role-name", Text(2)});
        return absl::OkStatus();
      case RequestKind::kAuthRoleAdd:
        return Logged(store_.AddRole(name_), "created a role", "role-name");
      case RequestKind::kAuthRoleDelete:
        return Logged(store_.DeleteRole(name_), "deleted a role", "role-name");
      case RequestKind::kAuthRoleGrantPermission:
        return Logged(GrantPermission(), "granted a permission to a role", "role-name");
      default:  // kAuthRoleRevokePermission
        return Logged(store_.RevokePermission(name_, Text(2), Text(3)),
                      "revoked a permission on range", "role-name");
    }
  }

  absl::Status Logged(absl::Status status, std::string_view what, std::string_view field) const {
    if (status.ok()) LOG_INFO(what, {field, name_});
    return status;
  }

  // Since 3.5 the proposer hashes a password. Before, each member did, while applying.
  absl::Status RefusePlainPassword(std::string_view hash) const {
    if (Text(2).empty() || !hash.empty()) return absl::OkStatus();
    return absl::UnimplementedError("it sets a password in the form that etcd used before 3.5");
  }

  absl::Status AddUser() {
    const bool no_password = VarintField(Text(3), 1) != 0;
    if (!no_password) RETURN_IF_ERROR(RefusePlainPassword(Text(4)));
    return store_.AddUser(name_, Text(4), no_password);
  }

  absl::Status GrantPermission() {
    const auto permission = BytesField(c_.request.message, 2);
    if (!permission) return auth::PermissionNotGivenError();
    return store_.GrantPermission(
        name_, {.type = static_cast<auth::Permission::Type>(VarintField(*permission, 1)),
                .key = std::string(TextField(*permission, 2)),
                .range_end = std::string(TextField(*permission, 3))});
  }

  const ApplyContext& c_;
  auth::Store& store_;
  const auth::Policy& policy_;
  const std::string_view name_;
};

}  // namespace

bool IsAuthRequest(RequestKind kind) {
  using Kind = RequestKind;
  return kind == Kind::kAuthEnable || (kind >= Kind::kAuthDisable && kind <= Kind::kAuthStatus) ||
         (kind >= Kind::kAuthUserAdd && kind <= Kind::kAuthRoleList) ||
         (kind >= Kind::kAuthRoleAdd && kind <= Kind::kAuthRoleRevokePermission);
}

ApplyResult ApplyAuthRequest(const ApplyContext& c) {
  auto body = AuthRequest(c).Run();
  if (!body.ok()) return c.Failed(body.status());
  return {.revision = c.state.store().current_revision(), .body = *std::move(body)};
}

}  // namespace member
