#include "api/access.h"

#include <array>
#include <memory>
#include <string>
#include <utility>

#include "api/crypto_work.h"
#include "api/write.h"
#include "auth/errors.h"
#include "auth/jwt.h"
#include "auth/policy.h"
#include "auth/simple_token.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/apply/permissions.h"
#include "proto/rpc.pb.h"

namespace api {

enum class Gate::Rule : uint8_t {
  kAdmin,
  kOpen,
  kInner,  // checked by the handler, by the calls that it makes, or when its entry is applied
  kAnyUser,
  kAlarm,
  kLeaseKeepAlive,
  kLeaseList,
};

namespace {

using Rule = Gate::Rule;

// The first entry that matches counts. One that ends in '/' stands for a whole service.
constexpr std::pair<std::string_view, Rule> kRules[] = {
    {"/etcdserverpb.KV/Range", Rule::kInner},
    {"/etcdserverpb.KV/RangeStream", Rule::kInner},
    {"/etcdserverpb.KV/Put", Rule::kInner},
    {"/etcdserverpb.KV/DeleteRange", Rule::kInner},
    {"/etcdserverpb.KV/Txn", Rule::kInner},
    {"/etcdserverpb.Watch/Watch", Rule::kInner},
    {"/etcdserverpb.Lease/LeaseGrant", Rule::kAnyUser},
    {"/etcdserverpb.Lease/LeaseRevoke", Rule::kAnyUser},
    {"/etcdserverpb.Lease/LeaseKeepAlive", Rule::kLeaseKeepAlive},
    {"/etcdserverpb.Lease/LeaseTimeToLive", Rule::kAnyUser},  // and CheckLeaseKeys
    {"/etcdserverpb.Lease/LeaseLeases", Rule::kLeaseList},
    {"/etcdserverpb.Cluster/MemberList", Rule::kAnyUser},
    {"/etcdserverpb.Maintenance/Status", Rule::kAnyUser},
    {"/etcdserverpb.Maintenance/Alarm", Rule::kAlarm},
    {"/etcdserverpb.Auth/Authenticate", Rule::kOpen},
    {"/etcdserverpb.Auth/", Rule::kInner},
    {"/v3lockpb.Lock/", Rule::kInner},
    {"/v3electionpb.Election/", Rule::kInner},
    {"/grpc.health.v1.Health/", Rule::kOpen},
};

Rule RuleOf(std::string_view path) {
  for (const auto& [name, rule] : kRules) {
    if (name.ends_with('/') ? path.starts_with(name) : path == name) return rule;
  }
  return Rule::kAdmin;
}

// Of requests, with their tokens, that wait for a signature to be verified.
constexpr size_t kSignatureQueueBytesMax = 128 << 20;

// What the gate found out about the JWT of a call's latest message; kept in its user_data.
using JwtVerdict = std::optional<auth::Identity>;

std::string_view WithoutBearer(std::string_view token) {
  constexpr std::string_view kBearer = "Bearer ";
  return token.substr(token.starts_with(kBearer) ? kBearer.size() : 0);
}

absl::StatusOr<auth::Identity> IdentifyToken(const Context& context, std::string_view token) {
  token = WithoutBearer(token);
  const auth::Options& options = context.options.auth;
  std::optional<auth::Identity> who;
  if (options.token_type == auth::TokenType::kSimple) {
    who = context.member.auth().UseSimpleToken(token);
  } else if (options.token_type == auth::TokenType::kJwt) {
    who = options.jwt->Verify(token, context.clock.Wall());
  }
  if (!who) return auth::InvalidTokenError();
  return *std::move(who);
}

// Whether the call has a simple token that another member may have issued a moment ago.
bool TokenIsAhead(const Context& context, const rpc::Call& call) {
  if (context.options.auth.token_type != auth::TokenType::kSimple) return false;
  const auto index = auth::EntryIndexOfSimpleToken(TokenOf(call).value_or(""));
  return index && *index > context.member.applied_index();
}

// Runs `check(policy, identity)` on a pair of the same auth revision.
template <typename Check>
absl::Status CheckCaller(const Context& context, const rpc::Call& call, Check check) {
  const auth::Store& store = context.member.auth();
  while (store.enabled()) {
    const auto policy = store.policy();
    const auto who = Identify(context, call);
    if (store.revision() != policy->revision || !policy->enabled) continue;
    return who.ok() ? check(*policy, *who) : who.status();
  }
  return absl::OkStatus();
}

// A JWT from a member that is ahead: the permissions here are stale.
absl::Status CheckNotAhead(const auth::Policy& policy, const auth::Identity& who) {
  return who.revision > policy.revision ? auth::OldRevisionError() : absl::OkStatus();
}

// Anybody but an anonymous caller, with `access` to all keys of the leases that `ids` returns.
template <typename Ids>
absl::Status CheckLeases(const Context& context, const rpc::Call& call, auth::Access access,
                         Ids ids) {
  return CheckCaller(context, call, [&](const auth::Policy& policy, const auth::Identity& who) {
    if (who.anonymous()) return auth::UserEmptyError();
    if (policy.CheckAdmin(who).ok()) return absl::OkStatus();
    const member::Permissions permissions(policy, who, context.member.lessor());
    for (const int64_t id : ids()) RETURN_IF_ERROR(permissions.CheckLease(id, access));
    return absl::OkStatus();
  });
}

absl::Status CheckAnyUser(const Context& context, const rpc::Call& call) {
  return CheckCaller(context, call, [](const auth::Policy&, const auth::Identity& who) {
    return who.anonymous() ? auth::UserEmptyError() : absl::OkStatus();
  });
}

// Requests are parsed as their handlers parse them, so that both see the same one.
absl::Status CheckRule(const Context& context, const rpc::Call& call, Rule rule,
                       std::string_view request) {
  switch (rule) {
    case Rule::kAdmin:
      return CheckAdmin(context, call);
    case Rule::kOpen:
    case Rule::kInner:
      return absl::OkStatus();
    case Rule::kAnyUser:
      return CheckAnyUser(context, call);
    case Rule::kAlarm: {
      etcdserverpb::AlarmRequest alarm;
      if (!Parse(request, &alarm)) return UnmarshalError();
      const bool reads = alarm.action() == etcdserverpb::AlarmRequest::GET;
      return reads ? CheckAnyUser(context, call) : CheckAdmin(context, call);
    }
    case Rule::kLeaseKeepAlive: {
      etcdserverpb::LeaseKeepAliveRequest renewal;
      if (!Parse(request, &renewal)) return UnmarshalError();
      return CheckLeases(context, call, auth::Access::kWrite,
                         [&renewal] { return std::array{renewal.id()}; });
    }
    case Rule::kLeaseList:
      return CheckLeases(context, call, auth::Access::kRead, [&context] {
        std::vector<int64_t> ids;
        for (const lease::LeaseInfo& info : context.member.lessor().Leases())
          ids.push_back(info.id);
        return ids;
      });
  }
  return auth::PermissionDeniedError();
}

}  // namespace

std::optional<std::string_view> TokenOf(const rpc::Call& call) {
  for (const std::string_view key : {"token", "authorization"}) {
    const std::string_view token = call.Metadata(key);
    if (!token.empty() || call.HasMetadata(key)) return token;
  }
  return std::nullopt;
}

absl::StatusOr<auth::Identity> Identify(const Context& context, const rpc::Call& call) {
  const auth::Store& store = context.member.auth();
  if (store.enabled()) {
    if (const auto* verdict = static_cast<const JwtVerdict*>(call.user_data.get())) {
      if (!verdict->has_value()) return auth::InvalidTokenError();
      return **verdict;
    }
    if (const auto token = TokenOf(call)) return IdentifyToken(context, *token);
  }
  // Also while auth is off: it may be on by the time that a write is applied. The gateway marks its
  // calls, which are identified by token only.
  if (context.options.auth.certificate_names_user &&
      call.connection().verified_client_certificate && !call.HasMetadata("grpcgateway-accept")) {
    return auth::Identity{.user = call.connection().common_name, .revision = store.revision()};
  }
  return auth::Identity();
}

absl::Status CheckAdmin(const Context& context, const rpc::Call& call) {
  return CheckCaller(context, call, [](const auth::Policy& policy, const auth::Identity& who) {
    return policy.CheckAdmin(who);
  });
}

absl::Status CheckAdminToken(const Context& context, std::string_view token) {
  const auto policy = context.member.auth().policy();
  if (!policy->enabled) return absl::OkStatus();
  if (token.empty()) return auth::UserEmptyError();
  ASSIGN_OR_RETURN(const auth::Identity who, IdentifyToken(context, token));
  return policy->CheckAdmin(who);
}

absl::Status CheckRead(const Context& context, const rpc::Call& call, std::string_view key,
                       std::string_view range_end) {
  return CheckCaller(context, call, [&](const auth::Policy& policy, const auth::Identity& who) {
    RETURN_IF_ERROR(policy.CheckKeys(who, auth::Access::kRead, key, range_end));
    return CheckNotAhead(policy, who);
  });
}

absl::Status CheckRead(const Context& context, const rpc::Call& call, const member::TxnView& txn) {
  return CheckCaller(context, call, [&](const auth::Policy& policy, const auth::Identity& who) {
    RETURN_IF_ERROR(member::Permissions(policy, who, context.member.lessor()).Check(txn));
    return CheckNotAhead(policy, who);
  });
}

absl::StatusOr<std::shared_ptr<const auth::Account>> CheckWatch(const Context& context,
                                                                const rpc::Call& call,
                                                                std::string_view key,
                                                                std::string_view range_end) {
  std::shared_ptr<const auth::Account> account;
  const auto check = [&](const auth::Policy& policy, const auth::Identity& who) {
    RETURN_IF_ERROR(policy.CheckKeys(who, auth::Access::kRead, key, range_end));
    account = policy.accounts.at(who.user);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(CheckCaller(context, call, check));
  return account;
}

absl::Status CheckLeaseKeys(const Context& context, const rpc::Call& call,
                            std::string_view encoded_keys) {
  return CheckCaller(context, call, [&](const auth::Policy& policy, const auth::Identity& who) {
    if (policy.CheckAdmin(who).ok()) return absl::OkStatus();
    for (base::wire::Reader keys(encoded_keys); keys.Next();)
      RETURN_IF_ERROR(policy.CheckKeys(who, auth::Access::kRead, keys.bytes()));
    return absl::OkStatus();
  });
}

Gate::Gate(const Context& context, const rpc::Server& server)
    : context_(context), signatures_(CryptoThreads(), kSignatureQueueBytesMax) {
  for (const rpc::MethodInfo* method : server.methods()) rules_.push_back(RuleOf(method->path));
}

bool Gate::AdmitWithAuth(rpc::Call& call, std::string_view request) {
  if (rules_[call.method().index] == Rule::kOpen) return true;
  if (context_.options.auth.token_type == auth::TokenType::kJwt) {
    if (const auto token = TokenOf(call)) return AdmitJwt(call, WithoutBearer(*token), request);
  }
  if (!TokenIsAhead(context_, call)) return Enforce(call, request);

  // After a linearizable wait this member knows every token that was issued. etcd waits for the
  // token's index instead, which a forged token makes endless.
  const rpc::CallPtr held = call.shared_from_this();
  WhenLinearizable(context_, held, [this, held, bytes = std::string(request)] {
    if (Enforce(*held, bytes)) held->DeliverAdmitted(bytes);
  });
  return false;
}

// A signature takes up to a millisecond, and the loops carry other clients.
bool Gate::AdmitJwt(rpc::Call& call, std::string_view token, std::string_view request) {
  const auth::Jwt& jwt = *context_.options.auth.jwt;
  if (JwtVerdict known = jwt.FindVerified(token, context_.clock.Wall())) {
    call.user_data = std::make_shared<JwtVerdict>(std::move(known));
    return Enforce(call, request);
  }
  const rpc::CallPtr held = call.shared_from_this();
  OnCryptoPool(
      signatures_, held, token.size() + request.size(),
      [this, &jwt, token] { return jwt.Verify(token, context_.clock.Wall()); },
      [this, held, bytes = std::string(request)](const JwtVerdict& verdict) {
        held->user_data = std::make_shared<JwtVerdict>(verdict);
        if (Enforce(*held, bytes)) held->DeliverAdmitted(bytes);
      });
  return false;
}

bool Gate::Enforce(rpc::Call& call, std::string_view request) const {
  const Rule rule = rules_[call.method().index];
  if (rule == Rule::kLeaseList) {  // may look at every key that has a lease
    const rpc::CallPtr held = call.shared_from_this();
    OnHelper(
        context_.helpers, held,
        [this, &call] { return CheckRule(context_, call, Rule::kLeaseList, ""); },
        [bytes = std::string(request)](const rpc::CallPtr& done, const absl::Status& status) {
          if (!status.ok()) return done->Abort(status);
          done->DeliverAdmitted(bytes);
        });
    return false;
  }
  const absl::Status status = CheckRule(context_, call, rule, request);
  if (!status.ok()) call.Abort(status);
  return status.ok();
}

}  // namespace api
