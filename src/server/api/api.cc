#include "api/api.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "api/cluster.h"
#include "api/concurrency.h"
#include "api/downgrade.h"
#include "api/kv.h"
#include "api/lease.h"
#include "api/maintenance.h"
#include "api/space.h"
#include "base/log.h"
#include "base/utf8.h"
#include "member/errors.h"
#include "space/admission.h"

namespace api {
namespace {

constexpr size_t kDiskHelperQueueMax = 1024;
// Ordinary lists all come at once when an API server starts, or after a pause of the leader.
constexpr size_t kReadQueueMax = 1 << 16;
constexpr size_t kPeerHelperQueueMax = 32;
// The gRPC limit lies this much above the limit of a request.
constexpr uint64_t kGrpcOverheadBytes = 512 * 1024;

// Ranges that are not serializable are refused by their handler.
bool ServedByLearners(std::string_view path) {
  return path == "/etcdserverpb.KV/Range" || path == "/etcdserverpb.Maintenance/Status" ||
         path == "/etcdserverpb.Maintenance/Snapshot" || path.starts_with("/grpc.health.v1.");
}

bool IsShortCall(const rpc::MethodInfo& method) {
  return method.kind == rpc::MethodKind::kUnary && method.path.starts_with("/etcdserverpb.");
}

// A member that is stuck on its disk still hears heartbeats, but its watchers get no events. They
// are better off at another member, if the cluster goes on.
bool FollowsALeader(const member::Member& member) {
  return (member.leader() != raft::kNoNode && !member.status().stuck_on_disk) ||
         member.status().waits_out_stall;
}

}  // namespace

Api::Api(member::Member& member, net::LoopPool& loops, ServerMetrics& server_metrics,
         base::Metrics& metrics, ApiOptions options, HttpOptions http_options)
    : options_(std::move(options)), server_metrics_(server_metrics), member_(member) {
  helpers_ = std::make_unique<HelperPool>(options_.helpers, kReadQueueMax);
  peer_helpers_ = std::make_unique<HelperPool>(options_.helpers, kPeerHelperQueueMax);
  disk_helpers_ = std::make_unique<HelperPool>(options_.helpers, kDiskHelperQueueMax);
  page_helpers_ = std::make_unique<HelperPool>(2 * options_.helpers, kReadQueueMax);
  answers_ = std::make_unique<Answers>(loops);
  member.set_response_sink(*answers_);
  context_ = std::make_unique<Context>(
      Context{.member = member,
              .loops = loops,
              .helpers = *helpers_,
              .peer_helpers = *peer_helpers_,
              .disk_helpers = *disk_helpers_,
              .page_helpers = *page_helpers_,
              .answers = *answers_,
              .answer_bytes = std::make_shared<ByteBudget>(options_.answer_bytes_max),
              .read_hooks = std::make_shared<ReadHooks>(),
              .options = options_,
              .clock = *member.options().clock,
              .random = *member.options().random});
  for (size_t i = 0; i < loops.size(); ++i) {
    leader_monitors_.push_back(std::make_unique<LeaderMonitor>(
        loops.at(i), member.options().tick * member.options().election_ticks,
        [&member] { return FollowsALeader(member); }));
  }
  rpc::ServerOptions grpc_options;
  // A length on the wire has 32 bits.
  grpc_options.receive_bytes_max = static_cast<uint32_t>(
      std::min<uint64_t>(options_.max_request_bytes, UINT32_MAX - kGrpcOverheadBytes) +
      kGrpcOverheadBytes);
  // A request as large as the flag allows must fit, and a second one beside it.
  grpc_options.partial_bytes_max =
      std::max(grpc_options.partial_bytes_max, 2 * uint64_t{grpc_options.receive_bytes_max});
  grpc_options.on_start = [this](rpc::Call& call) { return OnStart(call); };
  grpc_options.admit = [this](rpc::Call& call, std::string_view request) {
    return gate_->Admit(call, request);
  };
  grpc_options.on_request = [this](rpc::Call& call, std::string_view request) {
    auditor_->OnRequest(call, request);
  };
  grpc_options.on_traffic = [this](const rpc::MethodInfo& method, const rpc::Traffic& traffic) {
    server_metrics_.OnTraffic(method, traffic);
  };
  grpc_options.on_end = [this](const rpc::CallSummary& summary) {
    server_metrics_.OnCallEnd(summary);
    if (IsShortCall(summary.method)) --short_calls_;
    if (summary.method.kind != rpc::MethodKind::kUnary) return;
    const bool slow = summary.took > options_.warning_unary_duration;
    if (slow || base::LogEnabled(base::LogLevel::kDebug)) {
      ENGRAM_LOG(slow ? base::LogLevel::kWarn : base::LogLevel::kDebug, "", "request stats",
                 {"response type", summary.method.path},
                 {"time spent", base::DurationText(summary.took)},
                 {"request size", summary.traffic.payload_bytes_received},
                 {"response size", summary.traffic.payload_bytes_sent});
    }
  };
  grpc_ = std::make_unique<rpc::Server>(std::move(grpc_options));
  RegisterKv(*grpc_, *context_);
  watch_ = std::make_unique<WatchService>(*grpc_, *context_);
  auth_ = std::make_unique<AuthService>(*grpc_, *context_);
  RegisterLease(*grpc_, *context_);
  RegisterCluster(*grpc_, *context_);
  RegisterMaintenance(*grpc_, *context_);
  RegisterHealth(*grpc_, *context_);
  RegisterDowngrade(*grpc_, *context_);
  RegisterSpace(*grpc_, *context_);
  RegisterLock(*grpc_);
  RegisterElection(*grpc_);
  gate_ = std::make_unique<Gate>(*context_, *grpc_);
  auditor_ = std::make_unique<Auditor>(*context_, *grpc_);
  server_metrics_.AttachMethods(grpc_->methods());
  server_metrics_.Attach(member, *watch_);
  net::HttpHandler* const raft = http_options.raft;
  client_http_ = std::make_unique<ClientHttp>(
      *context_, *grpc_, std::move(http_options),
      HealthCounters{
          .health = [this](bool success) { server_metrics_.OnHealth(success); },
          .check = [this](std::string_view type, std::string_view name,
                          bool success) { server_metrics_.OnCheck(type, name, success); }},
      [&metrics, admission = options_.admission] {
        std::string text = metrics.Scrape();
        if (admission != nullptr) text += admission->MetricsText();
        return text;
      });
  metrics_http_ = std::make_unique<MetricsHttp>(*client_http_);
  peer_http_ = std::make_unique<PeerHttp>(*context_, raft);
}

Api::~Api() { StopHelpers(); }

void Api::WaitForShortCalls() const {
  const base::Clock& clock = context_->clock;
  const base::Duration deadline = clock.Monotonic() + member_.request_timeout();
  while (short_calls_ > 0 && clock.Monotonic() < deadline)
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
}

absl::Status Api::OnStart(rpc::Call& call) {
  server_metrics_.OnCallStart(call);
  if (IsShortCall(call.method())) ++short_calls_;
  if (!base::IsUtf8(call.Metadata("client-api-version")))
    return member::InvalidClientApiVersionError();
  const bool requires_leader = call.Metadata("hasleader") == "true";
  if (requires_leader && !FollowsALeader(member_)) return member::NoLeaderError();
  if (member_.is_learner() && !ServedByLearners(call.method().path))
    return member::NotSupportedForLearnerError();
  // Other streams end by themselves, and a snapshot that has begun needs no leader.
  if (requires_leader && call.method().kind == rpc::MethodKind::kBidiStream)
    leader_monitors_[call.loop().index()]->Add(call);
  return absl::OkStatus();
}

}  // namespace api
