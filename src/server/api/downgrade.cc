#include "api/downgrade.h"

#include <fmt/format.h>

#include <memory>
#include <string_view>
#include <utility>

#include "api/write.h"
#include "base/log.h"
#include "base/status.h"
#include "cluster/downgrade.h"
#include "member/downgrade_state.h"
#include "proto/internal.pb.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

void RespondToDowngrade(const Context& context, rpc::Call& call, const cluster::Version& agreed) {
  pb::DowngradeResponse response;
  response.set_version(fmt::format("{}.{}", agreed.major, agreed.minor));
  rpc::Message message = context.WithHeader(context.member.store().current_revision());
  response.AppendToString(message.bytes());
  call.Respond(std::move(message));
}

// Begins a downgrade to `target`, or ends one.
void ProposeDowngradeTarget(const Context& context, const rpc::CallPtr& call,
                            const cluster::Version& agreed,
                            const cluster::DowngradeTarget& target) {
  pb::DowngradeInfoSetRequest request;
  request.set_enabled(target.has_value());
  if (target) request.set_ver(cluster::VersionText(*target));
  LOG_INFO(target ? "enabling downgrade" : "canceling downgrade",
           {"cluster-version", cluster::VersionText(agreed)}, {"target-version", request.ver()});
  auto proposal = std::make_unique<member::CallbackProposal>(
      [&context, caller = call, agreed](const member::ApplyResult& result) mutable {
        net::Loop& loop = caller->loop();
        loop.Post([&context, done = std::move(caller), agreed, status = result.status] {
          if (!status.ok()) return done->Finish(status);
          RespondToDowngrade(context, *done, agreed);
        });
      });
  DropIfAbandoned(*call, proposal.get());
  context.member.Propose(member::RequestKind::kDowngradeInfoSet, request.SerializeAsString(),
                         std::move(proposal));
}

// `wanted` is nullopt for a cancellation. The applied state is current.
void DecideDowngrade(const Context& context, const rpc::CallPtr& call,
                     const cluster::DowngradeTarget& wanted, bool validate_only) {
  const auto agreed = cluster::ParseVersion(context.member.membership()->cluster_version);
  if (!agreed.ok()) {
    return call->Finish(absl::StatusCode::kFailedPrecondition,
                        "etcdserver: cluster version not found during downgrade");
  }
  const auto in_progress = member::ReadDowngradeTarget(context.member.backend());
  if (!in_progress.ok()) return call->Finish(in_progress.status());
  if (wanted) {
    const absl::Status allowed = cluster::CheckDowngrade(*agreed, *in_progress, *wanted);
    if (!allowed.ok()) return call->Finish(allowed);
  }
  if (validate_only || (!wanted && !in_progress->has_value()))
    return RespondToDowngrade(context, *call, *agreed);
  ProposeDowngradeTarget(context, call, *agreed, wanted);
}

// NOLINTNEXTLINE(performance-unnecessary-value-param): it is a UnaryHandler
void HandleDowngrade(const Context& context, rpc::CallPtr call, std::string_view bytes) {
  pb::DowngradeRequest request;
  if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
  const bool validate_only = request.action() == pb::DowngradeRequest::VALIDATE;
  cluster::DowngradeTarget wanted;
  if (validate_only || request.action() == pb::DowngradeRequest::ENABLE) {
    const auto parsed = cluster::ParseDowngradeTarget(request.version());
    if (!parsed.ok()) return call->Finish(parsed.status());
    wanted = *parsed;
  } else if (request.action() != pb::DowngradeRequest::CANCEL) {
    return call->Finish(absl::StatusCode::kUnknown, "etcdserver: unknown method");
  }
  WhenLinearizable(context, call, [&context, call, wanted, validate_only] {
    DecideDowngrade(context, call, wanted, validate_only);
  });
}

}  // namespace

void RegisterDowngrade(rpc::Server& server, const Context& context) {
  RegisterUnary(server, context, "/etcdserverpb.Maintenance/Downgrade", HandleDowngrade);
}

void ServeDowngradeEnabled(const Context& context,
                           const std::shared_ptr<net::HttpExchange>& exchange) {
  net::Loop& loop = exchange->loop();
  context.member.Read([&context, &loop, waiting = exchange](const absl::Status& read) mutable {
    loop.Post([&context, caller = std::move(waiting), read] {
      constexpr std::string_view kText = "text/plain; charset=utf-8";
      if (caller->aborted()) return;
      const auto target = read.ok() ? member::ReadDowngradeTarget(context.member.backend())
                                    : base::Annotate(read, "failed linearized read");
      if (!target.ok())
        return caller->Respond(500, kText, fmt::format("{}\n", base::Message(target.status())));
      caller->Respond(200, kText, target->has_value() ? "true" : "false");
    });
  });
}

}  // namespace api
