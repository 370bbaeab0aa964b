#include "pods/root_user.h"

#include <optional>
#include <string>
#include <utility>

#include "auth/password.h"
#include "auth/policy.h"
#include "base/base64.h"
#include "base/log.h"
#include "base/status.h"
#include "pods/waiting.h"
#include "proto/rpc.pb.h"

namespace pods {

absl::Status EnsureAuth(member::Member& member, Release& release, int bcrypt_cost) {
  namespace pb = etcdserverpb;
  using member::RequestKind;
  const absl::StatusOr<std::optional<std::string>> password = release.RootPassword();
  if (password.ok() && !password->has_value()) return absl::OkStatus();
  const std::string root(auth::kRoot);
  const auto policy = member.auth().policy();
  const auth::User* const user = policy->FindUser(root);
  if (policy->enabled) {
    if (!password.ok()) {
      LOG_WARN("auth is on, but a pod that must join would wait", {"error", password.status()});
    } else if (user == nullptr || !auth::PasswordMatches(**password, user->password_hash)) {
      LOG_WARN(
          "the root password of the Secret is not the cluster's, so pods cannot join and the "
          "keeper cannot back up. Correct the Secret, or run 'engramctl user passwd root'");
    }
    return absl::OkStatus();
  }
  RETURN_IF_ERROR(password.status());
  ASSIGN_OR_RETURN(const std::string hash, auth::HashPassword(**password, bcrypt_cost));

  const auto propose = [&](RequestKind kind, const google::protobuf::MessageLite& request) {
    return AwaitProposal(release, [&](member::ProposalPtr proposal) {
      member.Propose(kind, request.SerializeAsString(), std::move(proposal));
    });
  };
  // Anybody could have made this user while auth was off, also without a password.
  if (user != nullptr) {
    pb::AuthUserDeleteRequest deletion;
    deletion.set_name(root);
    RETURN_IF_ERROR(propose(RequestKind::kAuthUserDelete, deletion));
  }
  pb::AuthUserAddRequest addition;
  addition.set_name(root);
  addition.set_hashedpassword(base::EncodeBase64(hash));
  RETURN_IF_ERROR(propose(RequestKind::kAuthUserAdd, addition));
  if (policy->FindRole(root) == nullptr) {
    pb::AuthRoleAddRequest role;
    role.set_name(root);
    RETURN_IF_ERROR(propose(RequestKind::kAuthRoleAdd, role));
  }
  pb::AuthUserGrantRoleRequest grant;
  grant.set_user(root);
  grant.set_role(root);
  RETURN_IF_ERROR(propose(RequestKind::kAuthUserGrantRole, grant));
  return propose(RequestKind::kAuthEnable, pb::AuthEnableRequest());
}

}  // namespace pods
