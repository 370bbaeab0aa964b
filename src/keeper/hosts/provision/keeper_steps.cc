#include "provision/keeper_steps.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/check.h"
#include "base/files.h"
#include "base/status.h"
#include "base/urls.h"
#include "engine/remote.h"
#include "kube/object.h"
#include "text/escape.h"
#include "web/client.h"

namespace provision {
namespace {

constexpr base::Duration kDrillTimeMax = std::chrono::hours(6);

// The kubelet restarts a container that ends, but may miss a manifest that goes and comes back.
constexpr char kEndDaemons[] = R"sh(old=$(daemons "$config") tries=300
if [ -n "$manifest" ]; then
  [ -e "$manifest" ] || mv "$held" "$manifest"
  rm -f "$held"
else
  systemctl daemon-reload 8>&-
  systemctl enable --quiet engram-keeper 8>&-
  systemctl restart engram-keeper 8>&-
fi
for pid in $old; do
  ! daemons "$config" | grep -qx "$pid" || kill "$pid" 2>/dev/null || true
  while daemons "$config" | grep -qx "$pid"; do
    [ $((tries -= 1)) -gt 0 ] || fail "its old keeper, process $pid, does not end: kill it"
    sleep 0.2
  done
done
rm -f "$mark"
)sh";

// A kubelet that has never reached an API server stops no pod.
constexpr char kPauseDaemons[] = R"sh(: >"$mark"
if [ -z "$manifest" ]; then
  systemctl stop engram-keeper 8>&-
elif [ -e "$manifest" ]; then
  mkdir -p "${held%/*}"
  mv -f "$manifest" "$held"
fi
tries=450
while pids=$(daemons "$config"); [ -n "$pids" ]; do
  [ $((tries -= 1)) -gt 0 ] || fail "its keeper does not end: kill process" $pids
  [ "$tries" != 300 ] || kill $pids 2>/dev/null || true
  sleep 0.2
done
)sh";
constexpr char kResumeDaemon[] =
    R"sh(if [ -z "$manifest" ]; then systemctl start engram-keeper; elif [ ! -e "$manifest" ]; then mv "$held" "$manifest"; fi
)sh";

std::string DaemonVariables(const engine::Node& node) {
  const bool is_pod = node.setup.keeper == engine::Service::kStaticPod;
  const std::string& manifest = node.setup.keeper_manifest;
  return fmt::format("config={} manifest={} held={}\n", engine::Quote(node.setup.keeper_config),
                     engine::Quote(is_pod ? manifest : ""),
                     engine::Quote(is_pod ? engine::HeldPath(manifest) : ""));
}

// One connection for many scrapes.
class KeeperWatch {
 public:
  KeeperWatch(const engine::Fleet& fleet, const engine::Node& node) : fleet_(fleet), node_(node) {}

  absl::StatusOr<KeeperState> Ask(const std::string& cluster) {
    if (tunnel_ == nullptr) {
      const std::string listen = node_.keeper ? node_.keeper->listen : kDefaultListen;
      ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl("http://" + listen));
      const bool everywhere = url.host.empty() || url.host == "0.0.0.0" || url.host == "::";
      ASSIGN_OR_RETURN(tunnel_,
                       engine::Tunnel::Open(fleet_.remote(node_.destination),
                                            everywhere ? "127.0.0.1" : url.host, url.port));
    }
    const auto page = client_.Send({.url = "http://" + tunnel_->address() + "/metrics"});
    if (page.ok()) return KeeperStateOf(page->body, cluster);
    return absl::UnavailableError(fmt::format(
        "its keeper does not respond: read {}",
        node_.setup.keeper == engine::Service::kUnit
            ? "`journalctl -u engram-keeper` there"
            : "its log in /var/log/pods/kube-system_engram-keeper-* there, or the kubelet's"));
  }

 private:
  const engine::Fleet& fleet_;
  const engine::Node& node_;
  std::unique_ptr<engine::Tunnel> tunnel_;
  web::Client client_;
};

// OK if `status` on the node says protected and tested; else its gravest risk.
absl::Status StatusOnNode(const engine::Fleet& fleet, const engine::Node& node,
                          const std::string& cluster) {
  const std::string line = KeeperCommand(node.setup, "status", cluster);
  const auto printed = fleet.remote(node.destination).Run(HostFunctions() + line + " -o json");
  RETURN_IF_ERROR(base::Annotate(
      printed.status(), fmt::format("it is not known to be protected, and `{}` fails", line)));
  const auto all = nlohmann::json::parse(*printed, nullptr, /*allow_exceptions=*/false);
  const nlohmann::json status = all.is_array() && !all.empty() ? all.front() : nlohmann::json();
  if (kube::At(status, "protected") == true && kube::At(status, "tested") == true)
    return absl::OkStatus();
  const nlohmann::json& risks = kube::ListAt(status, "risks");
  const std::string risk = !risks.empty() && risks.front().is_string()
                               ? risks.front().get<std::string>()
                               : "no drill has passed with the present set-up";
  return absl::UnavailableError(fmt::format("{} (`{}` there says more)", risk, line));
}

// Waits until `settled`, and returns that state. If the time runs out, `status` says why.
absl::StatusOr<KeeperState> AwaitKeeper(const engine::Fleet& fleet, const engine::Node& node,
                                        const std::string& cluster,
                                        absl::FunctionRef<bool(const KeeperState&)> settled) {
  KeeperWatch watch(fleet, node);
  absl::StatusOr<KeeperState> state;
  const absl::Status waited = fleet.Await([&] {
    state = watch.Ask(cluster);
    if (!state.ok() || settled(*state)) return state.status();
    return absl::UnavailableError("its keeper does not report the cluster protected: read its log");
  });
  if (waited.ok() || !state.ok()) return state;
  RETURN_IF_ERROR(StatusOnNode(fleet, node, cluster));
  return waited;
}

engine::Task AwaitBackups(const engine::Node& node, const std::string& cluster) {
  const auto run = [node, cluster](const engine::Doing& doing) {
    return AwaitBackingUp(doing.fleet, node, cluster);
  };
  return {node.name, node.destination,
          engine::Call{run, fmt::format("# wait until the metric engram_keeper_backing_up is 1\n{}",
                                        KeeperCommand(node.setup, "status", cluster))},
          "its keeper backs up the cluster"};
}

// The line of the phase that failed, if the node's own daemon ran that drill.
absl::Status DrillFailure(const engine::Fleet& fleet, const engine::Node& node,
                          const std::string& cluster) {
  const std::string log = base::JoinPath(node.keeper ? node.keeper->state_dir : kDefaultStateDir,
                                         "drill-" + cluster + ".log");
  ASSIGN_OR_RETURN(
      const std::string why,
      fleet.remote(node.destination)
          .Run(fmt::format("grep -s -e 'FAILED: ' -e '^engram-keeper: ' {} | head -n 1 | tr -s ' ' "
                           "| cut -c -400 | tr -d '\\n'",
                           engine::Quote(log))));
  return absl::FailedPreconditionError(fmt::format(
      "a drill has failed{}: `{}` there shows its phases", why.empty() ? "" : " (" + why + ")",
      KeeperCommand(node.setup, "drill run", cluster)));
}

engine::Task AwaitOwnVerdict(const engine::Node& node, const std::string& cluster) {
  const auto run = [node, cluster](const engine::Doing& doing) -> absl::Status {
    ASSIGN_OR_RETURN(const KeeperState state,
                     AwaitKeeper(doing.fleet, node, cluster, [](const KeeperState& now) {
                       return now.drill_failed || (now.backs_up && now.tested);
                     }));
    if (state.drill_failed) return DrillFailure(doing.fleet, node, cluster);
    return state.is_protected ? absl::OkStatus() : StatusOnNode(doing.fleet, node, cluster);
  };
  return {node.name, node.destination,
          engine::Call{run, fmt::format("until {} --check; do sleep 5; done",
                                        KeeperCommand(node.setup, "status", cluster))},
          "protected, and a drill has passed"};
}

// It needs no lock: it changes nothing of the node's set-up.
engine::Task RunFreshDrill(const engine::Node& node, const std::string& cluster) {
  const std::string backup = KeeperCommand(node.setup, "backup", cluster);
  const std::string drill = KeeperCommand(node.setup, "drill run", cluster);
  const auto run = [=](const engine::Doing& doing) -> absl::Status {
    const engine::Remote& remote = doing.fleet.remote(node.destination);
    RETURN_IF_ERROR(remote.Run(HostFunctions() + backup, {.timeout = kDrillTimeMax}).status());
    doing.say("took a snapshot");
    const std::string script = fmt::format(
        "{}out=$({} 2>&1) || fail \"its drill has failed: $(printf '%s\\n' \"$out\" | "
        "{{ grep -m 1 'FAILED: ' || printf '%s\\n' \"$out\" | tail -n 1; }} | tr -s ' ')\"\n",
        HostFunctions(), drill);
    RETURN_IF_ERROR(remote.Run(script, {.timeout = kDrillTimeMax}).status());
    return doing.fleet.Await([&] { return StatusOnNode(doing.fleet, node, cluster); });
  };
  return {node.name, node.destination,
          engine::Call{run, fmt::format("{}\n{}\n{} --check", backup, drill,
                                        KeeperCommand(node.setup, "status", cluster))},
          "protected, and a drill has passed"};
}

}  // namespace

std::string KeeperCommand(const engine::Setup& setup, std::string_view verb,
                          const std::string& cluster) {
  const std::string& path = setup.keeper_config;
  return fmt::format(
      "engram-keeper {} {}{}", verb, text::ShellQuote(cluster),
      path == engine::Setup().keeper_config ? "" : " --config " + text::ShellQuote(path));
}

KeeperState KeeperStateOf(std::string_view metrics, const std::string& cluster) {
  const auto shows = [&](std::string_view name, std::string_view value) {
    return metrics.find(fmt::format("\nengram_keeper_{}{{cluster=\"{}\"}} {}\n", name, cluster,
                                    value)) != std::string_view::npos;
  };
  KeeperState state{.drill_failed = shows("drill_success", "0"),
                    .tested = shows("tested", "1"),
                    .is_protected = shows("protected", "1")};
  state.backs_up = shows("backing_up", "1") || state.is_protected ||
                   (state.drill_failed && shows("guarded", "1") && shows("quorum", "1") &&
                    !shows("rpo_seconds", "-1"));
  return state;
}

absl::StatusOr<KeeperState> AskKeeper(const engine::Fleet& fleet, const engine::Node& node,
                                      const std::string& cluster) {
  return KeeperWatch(fleet, node).Ask(cluster);
}

absl::Status AwaitBackingUp(const engine::Fleet& fleet, const engine::Node& node,
                            const std::string& cluster) {
  return AwaitKeeper(fleet, node, cluster, [](const KeeperState& state) { return state.backs_up; })
      .status();
}

engine::Task PauseKeeper(const engine::Node& node) {
  const std::string variables = DaemonVariables(node);
  return {node.name, node.destination,
          engine::Script{engine::AfterTheJob(variables + kResumeDaemon) + variables +
                         HostFunctions() + kPauseDaemons},
          "its keeper is stopped"};
}

engine::Task StartKeeper(const engine::Node& node) {
  return {node.name, node.destination,
          engine::Script{DaemonVariables(node) + HostFunctions() + kEndDaemons}};
}

engine::Step RestartKeeper(const engine::Node& node, const std::string& cluster,
                           std::vector<engine::Put> puts, bool keep_old) {
  engine::Step step{.title = "Restart the keeper of " + node.name};
  if (!puts.empty()) {
    step.tasks.push_back(
        {node.name, node.destination, engine::Script{fmt::format(": >{}\n", kRestartMark)}});
    step.tasks.push_back({node.name, node.destination,
                          engine::Write{.puts = std::move(puts), .keep_old = keep_old}});
  }
  step.tasks.push_back(StartKeeper(node));
  step.tasks.push_back(AwaitBackups(node, cluster));
  return step;
}

engine::Step AwaitProtected(std::span<const engine::Node> nodes, const std::string& cluster,
                            Drill drill) {
  CHECK(!nodes.empty());
  // Only a keeper that has an identity can decrypt, and only a host with the program can be told.
  const auto can_drill = [](const engine::Node& node) {
    return !ProgramsVersion(node).empty() && (!node.keeper || node.keeper->encryption.none() ||
                                              !node.keeper->encryption.identity_file.empty());
  };
  const auto daemon_drills = [&](const engine::Node& node) {
    const config::Cluster* known = node.keeper ? node.keeper->FindCluster(cluster) : nullptr;
    return known == nullptr || known->drill.every > base::Duration(0);
  };
  const bool by_daemons = drill == Drill::kAny && std::ranges::any_of(nodes, daemon_drills);
  const auto able = std::ranges::find_if(nodes, can_drill);
  const engine::Node& driller = able == nodes.end() ? nodes.front() : *able;
  engine::Step step{.title = by_daemons ? "Wait until the keepers back up, and a drill has passed"
                                        : "Take a snapshot, and run a drill on " + driller.name};
  for (const engine::Node& node : nodes) {
    step.tasks.push_back(AwaitBackups(node, cluster));
    if (by_daemons) step.tasks.push_back(AwaitOwnVerdict(node, cluster));
  }
  if (!by_daemons) step.tasks.push_back(RunFreshDrill(driller, cluster));
  return step;
}

}  // namespace provision
