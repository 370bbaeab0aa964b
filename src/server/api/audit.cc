#include "api/audit.h"

#include <array>
#include <utility>

#include "api/access.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/wire.h"
#include "mvcc/key_for_log.h"
#include "proto/auth.pb.h"
#include "proto/rpc.pb.h"
#include "x509/certificate.h"

namespace api {
namespace {

using AuditFields = std::vector<base::LogField>;

constexpr size_t kAuditTextBytesMax = 256;
constexpr size_t kAuditListItemsMax = 8;
// kube-apiserver compacts on one connection, as often as it is told to.
constexpr base::Duration kCompactionLogInterval = std::chrono::minutes(1);
constexpr size_t kCompactorsMax = 1024;

// A field of a request that goes into the log. Those that are not named here stay out of it.
struct Logged {
  enum Form : uint8_t { kText, kKey, kTexts, kNumber, kFlag, kId, kEnum, kPermission };
  std::string_view name = {};  // empty: unused
  uint32_t field = 0;
  Form form = kText;
  const google::protobuf::EnumDescriptor* (*values)() = nullptr;  // of kEnum
};

std::string Clipped(std::string_view text) {
  if (text.size() <= kAuditTextBytesMax) return std::string(text);
  return std::string(text.substr(0, kAuditTextBytesMax)) + "...";
}

void AddLogged(const Logged& logged, std::string_view request, AuditFields* fields) {
  const uint64_t number = member::VarintField(request, logged.field);
  const std::string_view text = member::BytesField(request, logged.field).value_or("");
  switch (logged.form) {
    case Logged::kText:
      fields->emplace_back(logged.name, Clipped(text));
      return;
    case Logged::kKey:
      fields->emplace_back(logged.name, Clipped(mvcc::KeyForLog(text)));
      return;
    case Logged::kTexts: {
      std::vector<std::string> texts;
      for (base::wire::Reader r(request); r.Next() && texts.size() < kAuditListItemsMax;) {
        if (r.field() == logged.field) texts.push_back(Clipped(r.bytes()));
      }
      fields->emplace_back(logged.name, texts);
      return;
    }
    case Logged::kNumber:
      fields->emplace_back(logged.name, static_cast<int64_t>(number));
      return;
    case Logged::kFlag:
      fields->emplace_back(logged.name, number != 0);
      return;
    case Logged::kId:
      fields->emplace_back(logged.name, base::IdToHex(number));
      return;
    case Logged::kEnum: {
      const auto* value = logged.values()->FindValueByNumber(static_cast<int>(number));
      fields->emplace_back(logged.name, value != nullptr ? value->name() : std::to_string(number));
      return;
    }
    case Logged::kPermission:
      AddLogged({logged.name, 1, Logged::kEnum, authpb::Permission::Type_descriptor}, text, fields);
      AddLogged({"key", 2, Logged::kKey}, text, fields);
      AddLogged({"range-end", 3, Logged::kKey}, text, fields);
      return;
  }
}

// Anybody can cause refusals, so they are warnings, which the log samples. After a timeout, say,
// the call may have had its effect.
base::LogLevel AuditLevel(absl::StatusCode code) {
  using Code = absl::StatusCode;
  const bool refused = code == Code::kPermissionDenied || code == Code::kUnauthenticated ||
                       code == Code::kInvalidArgument || code == Code::kFailedPrecondition ||
                       code == Code::kNotFound || code == Code::kOutOfRange;
  return refused ? base::LogLevel::kWarn : base::LogLevel::kInfo;
}

void WriteAuditLine(base::LogLevel level, std::string_view action, AuditFields fields,
                    const std::string& result) {
  if (!base::LogEnabled(level)) return;
  fields.emplace_back("result", result);
  base::Log(level, "audit", base::CallerText(base::ShortPath(__FILE__), __LINE__), action, fields);
}

// Returns the common name, or else the first alternative name.
std::string CertificateName(const net::ConnectionInfo& connection) {
  if (!connection.common_name.empty() || connection.certificate == nullptr)
    return Clipped(connection.common_name);
  const x509::AlternativeNames names = x509::AlternativeNamesOf(connection.certificate);
  for (const auto* kind : {&names.uris, &names.dns, &names.emails}) {
    if (!kind->empty()) return Clipped(kind->front());
  }
  return names.ips.empty() ? "" : x509::IpText(names.ips.front());
}

// The user is looked up now: the call may delete it or change its password.
AuditFields CallerOf(const Context& context, const rpc::Call& call) {
  const net::ConnectionInfo& connection = call.connection();
  AuditFields fields = {{"method", call.method().path}, {"remote", connection.remote_address}};
  if (context.member.auth().enabled()) {
    const absl::StatusOr<auth::Identity> who = Identify(context, call);
    if (who.ok() && !who->anonymous()) fields.emplace_back("user", Clipped(who->user));
  }
  if (connection.verified_client_certificate)
    fields.emplace_back("certificate", CertificateName(connection));
  fields.emplace_back("revision-before", context.member.store().current_revision());
  return fields;
}

// `action` is a literal.
void LogAtEnd(rpc::Call& call, std::string_view action, AuditFields fields) {
  call.SetEndCallback([action, kept = std::move(fields)](absl::StatusCode code) mutable {
    WriteAuditLine(AuditLevel(code), action, std::move(kept), absl::StatusCodeToString(code));
  });
}

void FindRangeDeletions(const member::TxnView& txn,
                        std::vector<const member::DeleteRangeView*>* found) {
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const member::OpView& op : *branch) {
      if (const auto* nested = std::get_if<member::TxnView>(&op))
        FindRangeDeletions(*nested, found);
      const auto* deletion = std::get_if<member::DeleteRangeView>(&op);
      if (deletion != nullptr && !deletion->range_end.empty()) found->push_back(deletion);
    }
  }
}

}  // namespace

struct Auditor::Method {
  enum When : uint8_t {
    kAlways,
    kAlsoAtStart,  // it may take minutes
    kWithRangeEnd,
    kWithAction,  // other than the one numbered 0, which only reads
    kOnceAMinute,
  };
  std::string_view path;  // after "/etcdserverpb."
  std::string_view action;
  When when = kAlways;
  std::array<Logged, 3> logged = {};
};

namespace {

using Audited = Auditor::Method;

constexpr Logged kLoggedUser = {"user-name", 1};
constexpr Logged kLoggedRole = {"role-name", 1};
constexpr Logged kLoggedMember = {"member-id", 1, Logged::kId};

// clang-format off
constexpr Audited kAudited[] = {
    {"KV/DeleteRange", "delete range", Audited::kWithRangeEnd,
     {{{"key", 1, Logged::kKey}, {"range-end", 2, Logged::kKey}}}},
    {"KV/Compact", "compact", Audited::kOnceAMinute, {{{"compact-revision", 1, Logged::kNumber}}}},
    {"Maintenance/Snapshot", "snapshot", Audited::kAlsoAtStart},
    {"Maintenance/Defragment", "defragment", Audited::kAlsoAtStart},
    {"Maintenance/Alarm", "change alarm", Audited::kWithAction,
     {{{"action", 1, Logged::kEnum, etcdserverpb::AlarmRequest::AlarmAction_descriptor},
       {"member-id", 2, Logged::kId},
       {"alarm", 3, Logged::kEnum, etcdserverpb::AlarmType_descriptor}}}},
    {"Maintenance/Downgrade", "downgrade", Audited::kWithAction,
     {{{"action", 1, Logged::kEnum, etcdserverpb::DowngradeRequest::DowngradeAction_descriptor},
       {"version", 2}}}},
    {"Maintenance/MoveLeader", "move leader", Audited::kAlways, {{kLoggedMember}}},
    {"Cluster/MemberAdd", "add member", Audited::kAlways,
     {{{"peer-urls", 1, Logged::kTexts}, {"learner", 2, Logged::kFlag}}}},
    {"Cluster/MemberRemove", "remove member", Audited::kAlways, {{kLoggedMember}}},
    {"Cluster/MemberUpdate", "update member", Audited::kAlways,
     {{kLoggedMember, {"peer-urls", 2, Logged::kTexts}}}},
    {"Cluster/MemberPromote", "promote member", Audited::kAlways, {{kLoggedMember}}},
    {"Auth/AuthEnable", "enable auth"},
    {"Auth/AuthDisable", "disable auth"},
    {"Auth/UserAdd", "add user", Audited::kAlways, {{kLoggedUser}}},
    {"Auth/UserDelete", "delete user", Audited::kAlways, {{kLoggedUser}}},
    {"Auth/UserChangePassword", "change password", Audited::kAlways, {{kLoggedUser}}},
    {"Auth/UserGrantRole", "grant role", Audited::kAlways, {{kLoggedUser, {"role-name", 2}}}},
    {"Auth/UserRevokeRole", "revoke role", Audited::kAlways, {{kLoggedUser, {"role-name", 2}}}},
    {"Auth/RoleAdd", "add role", Audited::kAlways, {{kLoggedRole}}},
    {"Auth/RoleDelete", "delete role", Audited::kAlways, {{kLoggedRole}}},
    {"Auth/RoleGrantPermission", "grant permission", Audited::kAlways,
     {{kLoggedRole, {"permission", 2, Logged::kPermission}}}},
    {"Auth/RoleRevokePermission", "revoke permission", Audited::kAlways,
     {{kLoggedRole, {"key", 2, Logged::kKey}, {"range-end", 3, Logged::kKey}}}},
};
// clang-format on

}  // namespace

Auditor::Auditor(const Context& context, const rpc::Server& server) : context_(context) {
  for (const rpc::MethodInfo* registered : server.methods()) {
    methods_.push_back(nullptr);
    for (const Method& method : kAudited) {
      if (registered->path == "/etcdserverpb." + std::string(method.path))
        methods_.back() = &method;
    }
  }
}

void Auditor::Audit(const Method& method, rpc::Call& call, std::string_view request) {
  if (method.when == Method::kWithRangeEnd && member::BytesField(request, 2).value_or("").empty())
    return;
  if (method.when == Method::kWithAction && member::VarintField(request, 1) == 0) return;
  std::optional<uint64_t> unlogged = 0;
  if (method.when == Method::kOnceAMinute) unlogged = CountCompaction(call);
  if (!unlogged.has_value()) return;

  AuditFields fields = CallerOf(context_, call);
  for (const Logged& logged : method.logged) {
    if (!logged.name.empty()) AddLogged(logged, request, &fields);
  }
  if (*unlogged > 0) fields.emplace_back("unlogged-before", *unlogged);
  if (method.when == Method::kAlsoAtStart)
    WriteAuditLine(base::LogLevel::kInfo, method.action, fields, "STARTED");
  LogAtEnd(call, method.action, std::move(fields));
}

std::optional<uint64_t> Auditor::CountCompaction(const rpc::Call& call) {
  // Connections to a unix socket cannot be told apart, and the gateway is not kube-apiserver's way.
  if (call.connection().remote_ip.empty() || call.local()) return 0;
  const base::Duration now = context_.clock.Monotonic();
  const base::MutexLock lock(mutex_);
  if (compactors_.size() >= kCompactorsMax) compactors_.clear();
  const auto [place, is_new] = compactors_.try_emplace(call.connection().remote_address);
  Compactor& compactor = place->second;
  if (!is_new && now - compactor.logged < kCompactionLogInterval) {
    ++compactor.unlogged;
    return std::nullopt;
  }
  return std::exchange(compactor, {.logged = now}).unlogged;
}

void AuditTxn(const Context& context, rpc::Call& call, const member::TxnView& txn) {
  std::vector<const member::DeleteRangeView*> deletions;
  FindRangeDeletions(txn, &deletions);
  if (deletions.empty()) return;

  std::vector<std::string> keys;
  std::vector<std::string> ends;
  for (size_t i = 0; i < deletions.size() && i < kAuditListItemsMax; ++i) {
    keys.push_back(Clipped(mvcc::KeyForLog(deletions[i]->key)));
    ends.push_back(Clipped(mvcc::KeyForLog(deletions[i]->range_end)));
  }
  AuditFields fields = CallerOf(context, call);
  fields.emplace_back("ranges", deletions.size());
  fields.emplace_back("keys", keys);
  fields.emplace_back("range-ends", ends);
  LogAtEnd(call, "delete range in a txn", std::move(fields));
}

void AuditPeerPromotion(const net::HttpExchange& exchange, uint64_t id,
                        const absl::Status& result) {
  const net::ConnectionInfo& connection = exchange.connection();
  AuditFields fields = {{"method", Clipped(exchange.path())},
                        {"remote", connection.remote_address}};
  if (connection.verified_client_certificate)
    fields.emplace_back("certificate", CertificateName(connection));
  fields.emplace_back("member-id", base::IdToHex(id));
  WriteAuditLine(AuditLevel(result.code()), "promote member for a peer", std::move(fields),
                 absl::StatusCodeToString(result.code()));
}

}  // namespace api
