#include "each_cluster.h"

#include <fmt/format.h>

#include <cstdio>
#include <vector>

#include "base/status.h"

namespace keeper {

int RunForEachCluster(const Invocation& invocation,
                      const std::function<absl::StatusOr<Shown>(const Session&)>& run) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  if (const int opened = OpenForClusters(invocation, &session, &clusters); opened != kOk)
    return opened;
  if (clusters.size() == 1) {
    session.cluster = clusters.front();
    const absl::StatusOr<Shown> shown = run(session);
    if (!shown.ok()) return Fail(shown.status());
    Print(session, shown->json, [&] { return shown->table; });
    return Fail(shown->outcome);
  }

  const bool is_table = session.output == Output::kTable;
  nlohmann::json all = nlohmann::json::object();
  int code = kOk;
  for (const config::Cluster* cluster : clusters) {
    session.cluster = cluster;
    if (is_table) Emit(fmt::format("{}cluster {}\n", all.empty() ? "" : "\n", cluster->name));
    std::fflush(stdout);
    const absl::StatusOr<Shown> shown = run(session);
    const absl::Status& outcome = shown.ok() ? shown->outcome : shown.status();
    all[cluster->name] = shown.ok() ? shown->json : nlohmann::json();
    if (shown.ok() && is_table) Print(session, {}, [&] { return shown->table; });
    if (outcome.ok()) continue;
    const int failed = Fail(ops::ExitOf(outcome),
                            fmt::format("cluster {}: {}", cluster->name, base::Message(outcome)));
    if (code == kOk) code = failed;
  }
  if (!is_table) Print(session, all, {});
  return code;
}

}  // namespace keeper
