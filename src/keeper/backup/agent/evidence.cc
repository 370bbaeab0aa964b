#include "agent/evidence.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "agent/connect.h"
#include "agent/daemon_files.h"
#include "agent/member_disk.h"
#include "agent/state_file.h"
#include "base/status.h"
#include "capture/quorum.h"

namespace agent {
namespace {

constexpr base::Duration kAskClusterTimeout = std::chrono::seconds(3);

}  // namespace

absl::StatusOr<capture::HistoryMark> AskCluster(repository::Environment env,
                                                const config::Cluster& cluster,
                                                const capture::ExpectedHistory& expected,
                                                std::unique_ptr<capture::Cluster>* opened) {
  if (*opened == nullptr) {
    auto made = OpenCluster(env, cluster);
    if (!made.ok() && capture::IsUnreachable(made.status())) return made.status();
    // A password or certificate that cannot be read is as good as a wrong one.
    if (!made.ok()) return absl::UnauthenticatedError(made.status().message());
    *opened = *std::move(made);
  }
  (*opened)->Expect(expected);
  absl::StatusOr<capture::HistoryMark> now = (*opened)->Now(kAskClusterTimeout);
  // A survey calls only the voters that are known from before.
  if (!now.ok() || now->quorum || !expected.accepted.members.empty()) return now;
  const std::string url = (*opened)->QuorumBeside(*now, kAskClusterTimeout);
  if (url.empty()) return now;
  return absl::AbortedError("the endpoints lag or are cut off, while " + url + " has a quorum");
}

StoreSummary SummarizeStores(const repository::Repository& stored, Asker asker) {
  std::vector<std::string> unopened;
  for (const repository::OpenedStore& store : stored.stores()) {
    if (store.store == nullptr) unopened.push_back(store.name);
  }
  StoreSummary summary =
      Summarize(stored.cluster(), stored.catalog(), unopened, stored.env().clock.Wall(),
                stored.config().encryption.recipients);
  const std::vector<std::string>& recipients = stored.config().encryption.recipients;
  const auto is_recipient = [&](const vault::Identity& identity) {
    return std::ranges::count(recipients, identity.recipient().ToString()) > 0;
  };
  summary.identity_is_foreign = !recipients.empty() && !stored.keys().identities.empty() &&
                                std::ranges::none_of(stored.keys().identities, is_recipient);
  const catalog::Time now = stored.env().clock.Wall();
  summary.keepers =
      KeepersNow(repository::ReadLastVerdicts(repository::RecordsOf(stored), now).keepers, now);
  summary.own_writer = stored.catalog().own_writer;
  const bool is_reader = stored.config().signing_key_file.empty();
  if (is_reader) summary.member_disk_risk = MemberDiskRiskOf(summary.keepers);
  if (!summary.member_disk_risk.has_value() &&
      !(is_reader && std::ranges::any_of(summary.keepers, &KeeperState::Runs))) {
    summary.member_disk_risk = MemberDiskRisk(stored.env(), stored.config(), stored.cluster());
  }
  if (!is_reader && asker != Asker::kDaemon && !summary.member_disk_risk.has_value())
    summary.member_disk_risk = MemberDiskDoubtOf(summary.keepers, summary.own_writer);
  return summary;
}

Evidence GatherEvidence(const repository::Repository& of, absl::StatusOr<StoreSummary> stores,
                        const capture::ExpectedHistory& expected,
                        std::unique_ptr<capture::Cluster>* opened) {
  const repository::Environment env = of.env();
  const std::string& state_dir = of.config().state_dir;
  const std::string& name = of.cluster().name;
  return {.stores = std::move(stores),
          .cluster = AskCluster(env, of.cluster(), expected, opened),
          .daemon_problems = LoadProblems(env, state_dir, name),
          .scheduled_drill = LoadDrillRecord(env, state_dir, name).last,
          .last_tested = LoadLastTested(env, state_dir, name),
          .schedules = LoadSchedules(env, state_dir, name),
          .clock = LoadState(env.files, StatePath(state_dir, name)).value_or(StateFile()).clock};
}

}  // namespace agent
