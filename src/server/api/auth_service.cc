#include "api/auth_service.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "api/access.h"
#include "api/crypto_work.h"
#include "api/write.h"
#include "auth/errors.h"
#include "auth/jwt.h"
#include "auth/password.h"
#include "auth/policy.h"
#include "auth/simple_token.h"
#include "base/base64.h"
#include "base/log.h"
#include "base/wire.h"
#include "proto/internal.pb.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;
using member::RequestKind;

// About 16,000 logins of one connection may wait, and as many again of others.
constexpr size_t kPasswordQueueBytesMax = 32 << 20;

// One Authenticate call; kept alive by whatever it waits for. Loop thread.
class Login : public std::enable_shared_from_this<Login> {
 public:
  Login(const Context& context, auth::CryptoPool& pool, rpc::CallPtr call,
        const pb::AuthenticateRequest& request)
      : context_(context),
        pool_(pool),
        call_(std::move(call)),
        name_(request.name().substr(0, auth::kNameBytesMax + 1)),
        password_(request.password().substr(0, auth::kPasswordBytesMax)) {}

  // Checks the password, unless it has matched this hash before, and signs the JWT.
  void Attempt() {
    const auto policy = context_.member.auth().policy();
    if (!policy->enabled) return call_->Finish(auth::NotEnabledError());
    const auth::User* user = policy->FindUser(name_);
    if (user == nullptr) return Refuse(auth::AuthFailedError(), "");  // it may be a password
    if (user->no_password) return Refuse(auth::NoPasswordUserError(), name_);
    const bool matched = hash_ == user->password_hash;
    hash_ = user->password_hash;
    revision_ = policy->revision;
    OnCryptoPool(
        pool_, call_, name_.size() + hash_->size(), [this, matched] { return Verify(matched); },
        [self = shared_from_this()](const absl::StatusOr<std::string>& jwt) {
          if (!jwt.ok()) return self->Refuse(jwt.status(), self->name_);
          self->jwt_ = *jwt;
          self->Propose();
        });
  }

 private:
  // On the pool. Returns the JWT, or "" for a simple token.
  absl::StatusOr<std::string> Verify(bool matched) const {
    const auth::Options& options = context_.options.auth;
    if (options.token_type == auth::TokenType::kNone) return auth::AuthFailedError();
    if (!matched && !auth::PasswordMatches(password_, hash_.value_or("")))
      return auth::AuthFailedError();
    if (options.token_type == auth::TokenType::kSimple) return std::string();
    return options.jwt->Issue({.user = name_, .revision = revision_}, context_.clock.Wall());
  }

  void Propose() {
    pb::InternalAuthenticateRequest request;
    request.set_name(name_);
    if (jwt_.empty()) request.set_simple_token(auth::NewSimpleTokenPrefix());
    auto proposal = std::make_unique<member::CallbackProposal>(
        [self = shared_from_this()](member::ApplyResult result) mutable {
          net::Loop& loop = self->call_->loop();
          loop.Post([login = std::move(self), applied = std::move(result)] {
            login->OnApplied(applied);
          });
        });
    DropIfAbandoned(*call_, proposal.get());
    context_.member.Propose(RequestKind::kAuthenticate, request.SerializeAsString(),
                            std::move(proposal));
  }

  void OnApplied(const member::ApplyResult& result) {
    if (call_->done()) return;
    if (!result.status.ok()) return call_->Finish(result.status);

    // The password may have changed since it was checked, and any change outdates a JWT.
    const auto policy = context_.member.auth().policy();
    const auth::User* user = policy->FindUser(name_);
    if (user == nullptr || user->password_hash != hash_) return Attempt();
    if (!jwt_.empty() && policy->revision != revision_) return Attempt();

    rpc::Message message = context_.WithHeader(result.revision);
    message.bytes()->append(result.body);
    base::wire::AppendNonEmpty(message.bytes(), 2, jwt_);
    call_->Respond(std::move(message));
  }

  void Refuse(const absl::Status& why, std::string_view known_user) {
    LOG_WARN("invalid authentication was requested", {"user", known_user},
             {"remote", call_->connection().remote_address}, {"error", why});
    call_->Finish(why);
  }

  const Context& context_;
  auth::CryptoPool& pool_;
  const rpc::CallPtr call_;
  const std::string name_;
  const std::string password_;
  std::optional<std::string> hash_;  // that the password is checked against
  uint64_t revision_ = 0;            // at which it was read
  std::string jwt_;
};

void Authenticate(const Context& context, auth::CryptoPool& pool, const rpc::CallPtr& call,
                  std::string_view bytes) {
  pb::AuthenticateRequest request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  const auto login = std::make_shared<Login>(context, pool, call, request);
  WhenLinearizable(context, call, [login] { login->Attempt(); });
}

// Encoded anew, so that a field comes once and every member reads the same value.
void ProposeAuthRequest(const Context& context, const rpc::CallPtr& call, RequestKind kind,
                        google::protobuf::Message* request) {
  request->DiscardUnknownFields();
  ProposeFor(context, call, kind, request->SerializeAsString());
}

// Replaces the request's password by its hash, and proposes it.
template <typename Request>
void HashAndPropose(const Context& context, auth::CryptoPool& pool, const rpc::CallPtr& call,
                    RequestKind kind, Request request) {
  if (const absl::Status status = auth::ValidatePassword(request.password()); !status.ok())
    return call->Finish(status);
  request.DiscardUnknownFields();
  request.clear_hashedpassword();
  const auto held = std::make_shared<Request>(std::move(request));

  // Strangers must not get the pool's time. The wait lets this member see the caller's roles.
  WhenLinearizable(context, call, [&context, &pool, call, kind, held] {
    if (const absl::Status status = CheckAdmin(context, *call); !status.ok())
      return call->Finish(status);
    OnCryptoPool(
        pool, call, held->name().size(),
        [&context, held] {
          return auth::HashPassword(held->password(), context.options.auth.bcrypt_cost);
        },
        [&context, call, kind, held](const absl::StatusOr<std::string>& hash) {
          if (!hash.ok()) return call->Finish(hash.status());
          held->clear_password();
          held->set_hashedpassword(base::EncodeBase64(*hash));
          ProposeAuthRequest(context, call, kind, held.get());
        });
  });
}

void UserAdd(const Context& context, auth::CryptoPool& pool, const rpc::CallPtr& call,
             std::string_view bytes) {
  pb::AuthUserAddRequest request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  // etcd members would end on it: the db file takes no such key.
  if (request.name().size() > auth::kNameBytesMax) return call->Finish(auth::NameTooLongError());
  if (!request.options().no_password())
    return HashAndPropose(context, pool, call, RequestKind::kAuthUserAdd, std::move(request));
  request.clear_password();
  ProposeAuthRequest(context, call, RequestKind::kAuthUserAdd, &request);
}

void UserChangePassword(const Context& context, auth::CryptoPool& pool, const rpc::CallPtr& call,
                        std::string_view bytes) {
  constexpr RequestKind kKind = RequestKind::kAuthUserChangePassword;
  pb::AuthUserChangePasswordRequest request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  // Without a password the client's own hash is stored, even an empty one that nothing matches.
  if (request.password().empty()) return ProposeAuthRequest(context, call, kKind, &request);
  HashAndPropose(context, pool, call, kKind, std::move(request));
}

void RoleAdd(const Context& context, auth::CryptoPool&, const rpc::CallPtr& call,
             std::string_view bytes) {
  pb::AuthRoleAddRequest request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  if (request.name().size() > auth::kNameBytesMax) return call->Finish(auth::NameTooLongError());
  ProposeAuthRequest(context, call, RequestKind::kAuthRoleAdd, &request);
}

template <typename Request, RequestKind kKind>
void AsSent(const Context& context, auth::CryptoPool&, const rpc::CallPtr& call,
            std::string_view bytes) {
  Request request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  ProposeAuthRequest(context, call, kKind, &request);
}

using AuthHandler = void (*)(const Context&, auth::CryptoPool&, const rpc::CallPtr&,
                             std::string_view);
constexpr std::pair<std::string_view, AuthHandler> kAuthMethods[] = {
    {"AuthEnable", AsSent<pb::AuthEnableRequest, RequestKind::kAuthEnable>},
    {"AuthDisable", AsSent<pb::AuthDisableRequest, RequestKind::kAuthDisable>},
    {"AuthStatus", AsSent<pb::AuthStatusRequest, RequestKind::kAuthStatus>},
    {"Authenticate", Authenticate},
    {"UserAdd", UserAdd},
    {"UserGet", AsSent<pb::AuthUserGetRequest, RequestKind::kAuthUserGet>},
    {"UserList", AsSent<pb::AuthUserListRequest, RequestKind::kAuthUserList>},
    {"UserDelete", AsSent<pb::AuthUserDeleteRequest, RequestKind::kAuthUserDelete>},
    {"UserChangePassword", UserChangePassword},
    {"UserGrantRole", AsSent<pb::AuthUserGrantRoleRequest, RequestKind::kAuthUserGrantRole>},
    {"UserRevokeRole", AsSent<pb::AuthUserRevokeRoleRequest, RequestKind::kAuthUserRevokeRole>},
    {"RoleAdd", RoleAdd},
    {"RoleGet", AsSent<pb::AuthRoleGetRequest, RequestKind::kAuthRoleGet>},
    {"RoleList", AsSent<pb::AuthRoleListRequest, RequestKind::kAuthRoleList>},
    {"RoleDelete", AsSent<pb::AuthRoleDeleteRequest, RequestKind::kAuthRoleDelete>},
    {"RoleGrantPermission",
     AsSent<pb::AuthRoleGrantPermissionRequest, RequestKind::kAuthRoleGrantPermission>},
    {"RoleRevokePermission",
     AsSent<pb::AuthRoleRevokePermissionRequest, RequestKind::kAuthRoleRevokePermission>},
};

}  // namespace

AuthService::AuthService(rpc::Server& server, const Context& context)
    : passwords_(CryptoThreads(), kPasswordQueueBytesMax) {
  for (const auto& method : kAuthMethods) {
    server.RegisterUnary("/etcdserverpb.Auth/" + std::string(method.first),
                         [this, &context, handler = method.second](const rpc::CallPtr& call,
                                                                   std::string_view request) {
                           handler(context, passwords_, call, request);
                         });
  }
}

}  // namespace api
