#include "ops/host_job.h"

#include <fmt/format.h>
#include <unistd.h>

#include <utility>

#include "base/status.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "ops/recover_stores.h"
#include "ops/source.h"
#include "repository/store_setup.h"
#include "restore/owner.h"
#include "text/format.h"

namespace ops {
namespace {

engine::FleetOptions PlainFleetOptions(repository::Environment env, const HostsRequest& request,
                                       const std::string& job, const std::string& scratch_dir) {
  engine::FleetOptions options{.ssh = request.ssh,
                               .run_id = fmt::format("{:016x}", env.random.Next()),
                               .scratch_dir = scratch_dir,
                               .timeout = request.timeout};
  if (request.person.print_only) return options;
  options.holder =
      fmt::format("{}@{} (`{}`, process {}) at {}", restore::OwnerName(::geteuid()),
                  repository::HostName(), job, ::getpid(), text::TimeText(env.clock.Wall()));
  return options;
}

absl::Status OutcomeOfRun(const engine::Outcome& run) {
  switch (run.end) {
    case engine::Outcome::End::kByHand:
      return Failure(kUsage,
                     run.plan.only_by_hand + "; nothing was changed: follow the steps above");
    case engine::Outcome::End::kDeclined:
      return Failure(kUnsafe, run.taken.empty()
                                  ? "nothing was changed: answer yes, or add --yes"
                                  : "stopped at the question; the same command goes on from here");
    case engine::Outcome::End::kFailed:
      return Failure(
          ExitOf(HostFailure(run.failure)),
          fmt::format("{}. The same command goes on from here", base::Message(run.failure)));
    default:
      return absl::OkStatus();
  }
}

absl::StatusOr<JobResult> RunOnFleet(repository::Environment env, engine::FleetOptions options,
                                     const HostsRequest& request, engine::Job job) {
  engine::Where& where = job.where;
  where.hosts.insert(where.hosts.end(), request.hosts.begin(), request.hosts.end());
  where.named.insert(request.named.begin(), request.named.end());
  where.gone.insert(request.gone.begin(), request.gone.end());
  engine::Fleet fleet(env.files, env.clock, std::move(options));
  absl::StatusOr<engine::Outcome> run = engine::Run(fleet, job, request.person);
  if (!run.ok()) return HostFailure(run.status());
  return ResultOfRun(*std::move(run));
}

}  // namespace

JobResult ResultOfRun(engine::Outcome run) {
  absl::Status outcome = OutcomeOfRun(run);
  return {.run = std::move(run), .outcome = std::move(outcome)};
}

absl::Status HostFailure(const absl::Status& status) {
  if (absl::IsAlreadyExists(status) || absl::IsAborted(status) ||
      absl::IsResourceExhausted(status)) {
    return WithExit(kUnsafe, status);
  }
  const bool of_script = absl::IsFailedPrecondition(status) && ExitOf(status) == kUsage;
  return of_script ? WithExit(kUnreachable, status) : status;
}

absl::StatusOr<engine::FleetOptions> FleetOptionsOf(const Context& context,
                                                    const HostsRequest& request,
                                                    const std::string& job,
                                                    const std::string& scratch_dir) {
  engine::FleetOptions options = PlainFleetOptions(context.env, request, job, scratch_dir);
  options.tls = context.cluster.tls;
  if (context.cluster.user.has_value()) {
    ASSIGN_OR_RETURN(const vault::Secret password,
                     repository::ReadSecretOf(context.env, context.cluster.user->password));
    options.user = context.cluster.user->name;
    options.password = password.view();
  }
  return options;
}

absl::StatusOr<JobResult> RunJob(repository::Environment env, const HostsRequest& request,
                                 engine::Job job) {
  ASSIGN_OR_RETURN(const std::string state_dir, TemporaryStateDir(env.files));
  ASSIGN_OR_RETURN(const auto scratch, maintenance::ScratchFolder::Make(env, state_dir));
  engine::FleetOptions options = PlainFleetOptions(env, request, job.name, scratch->path());
  return RunOnFleet(env, std::move(options), request, std::move(job));
}

absl::StatusOr<JobResult> RunJob(const Context& context, const HostsRequest& request,
                                 engine::Job job) {
  if (job.where.members.empty()) {
    ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kInspect));
    const recover::Known known = KnownHistory(backups.inventory());
    job.where.members = known.members;
    job.where.cluster_ids = known.cluster_ids;
  }
  ASSIGN_OR_RETURN(const auto scratch,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  ASSIGN_OR_RETURN(engine::FleetOptions options,
                   FleetOptionsOf(context, request, job.name, scratch->path()));
  return RunOnFleet(context.env, std::move(options), request, std::move(job));
}

}  // namespace ops
