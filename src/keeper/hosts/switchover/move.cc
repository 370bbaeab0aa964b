#include "switchover/move.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <sstream>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "engine/scripts.h"
#include "kube/object.h"
#include "switchover/facts.h"
#include "switchover/reconnect.h"
#include "text/escape.h"

namespace switchover {
namespace {

using engine::Doing;
using engine::Fleet;
using engine::Node;
using engine::Quote;

// A server that is started a third time has ended twice, and is not waited for any longer.
constexpr size_t kStartsMax = 3;

// $state/stale lists the processes and the starts that do not count as the new ones.
constexpr char kMoveFunctions[] =
    R"sh(processes() { for pid in $(members); do echo "$pid-$(cut -d ' ' -f 22 "/proc/$pid/stat" 2>/dev/null)"; done; }
starts() {
  if [ $unit = engram ]; then systemctl show --value -p InvocationID engram; else logs; fi 2>/dev/null || true
}
is_stale() { grep -qsxF -- "$1" "$state/stale"; }
point() { ln -sfn "$1" "${link%/*}/.engram.new"; mv -fT "${link%/*}/.engram.new" "$link"; sync "${link%/*}"; }
)sh";

// `version` comes last, and goes first: it says that the rest is there. No restart is to be
// expected if an earlier run, to another target, never wrote the manifest.
constexpr char kBeginMove[] = R"sh(if [ ! -e "$state/version" ]; then
  rm -rf "$state"
  mkdir -p -m 700 "$state"
  [ ! -e "$definition" ] || cp -p "$definition" "$state/definition"
  [ $unit != engram ] || [ ! -L "$link" ] || readlink "$link" >"$state/link"
  processes >"$state/original"
  echo "$version" >"$state/version.new"
  sync "$state"/*
  mv "$state/version.new" "$state/version"
  sync "$state" "${state%/*}"
fi
if [ "$restarts" = 0 ] && [ $unit = kubelet ] && [ ! "$definition" -nt "$state/definition" ]; then
  grep -svxFf "$state/original" "$state/stale" >"$state/stale.new" || true
  mv "$state/stale.new" "$state/stale"
fi
{ [ "$restarts" = 0 ] || processes; starts; } >>"$state/stale"
)sh";

constexpr char kRestartUnit[] = R"sh(service daemon-reload
for process in $(processes); do is_stale "$process" || exit 0; done
service reset-failed engram || true
service restart --no-block engram
)sh";

// The original process counts, if the kubelet has never stopped it.
constexpr char kPutBack[] =
    R"sh({ processes | grep -vxFf "$state/original" || true; starts; } >"$state/stale"
if [ -e "$state/definition" ]; then
  beside=${definition%/*}/.${definition##*/}.new
  cp -p "$state/definition" "$beside"
  sync "$beside"
  mv -f "$beside" "$definition"
  sync "${definition%/*}"
else
  rm -f "$definition"
fi
[ ! -e "$state/link" ] || point "$(cat "$state/link")"
)sh";

constexpr char kEndMove[] = R"sh(rm -f "$state/version"
rm -rf "$state"
sync "${state%/*}"
)sh";

constexpr char kProbeMove[] =
    R"sh(for process in $(processes); do if is_stale "$process"; then echo old; else echo new; fi; done
last_words() {
  if [ $unit = engram ]; then journalctl -q -o cat -n 200 "_SYSTEMD_INVOCATION_ID=$1"; else tail -n 200 "$1" | cut -d ' ' -f 4-; fi 2>/dev/null |
    sed -n -e '/"level":"\(fatal\|panic\)"\|^panic: \|^flag provided/{p;q;}' -e '$p' | cut -c -2000
}
for start in $(starts); do is_stale "$start" || printf 'start %s\nsaid %s\n' "$start" "$(last_words "$start")"; done
)sh";

// What the scripts of one member's move share.
struct Mover {
  const Node* node;
  Nodes nodes;
  std::string head;  // of each script

  absl::Status Change(const Fleet& fleet, std::string_view script) const {
    return fleet.remote(node->destination).Change(head + std::string(script));
  }
  bool IsUnit() const { return node->setup.service == engine::Service::kUnit; }
  std::string Definition() const { return IsUnit() ? kEtcdDropIn : node->setup.Definition(); }

  engine::Task Task(std::function<absl::Status(const Doing&)> run, std::string by_hand,
                    std::string done = "") const {
    return {node->name, node->destination, engine::Call{std::move(run), std::move(by_hand)},
            std::move(done)};
  }
};

// FailedPrecondition if the cluster has left `series` behind. Only members that serve are asked.
absl::Status CheckOpens(const Fleet& fleet, Nodes nodes, Version series) {
  if (series >= kEngramSeries) return absl::OkStatus();
  for (const Node& node : nodes) {
    const absl::StatusOr<engine::Response> response = Serving(fleet, node);
    if (!response.ok() || VersionOf(response->storage_version) <= series) continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "the cluster is at version {} now, whose data etcd {} refuses",
                            VersionOf(response->storage_version).SeriesText(), series.SeriesText());
  }
  return absl::OkStatus();
}

absl::Status ClearTheWay(const Doing& doing, const Mover& mover, Version series, const Node* heir) {
  const Fleet& fleet = doing.fleet;
  RETURN_IF_ERROR(CheckOpens(fleet, mover.nodes, series));
  // Nothing more can be lost by a change of a member that an earlier run has left down.
  if (MovingFrom(*mover.node) && !Serving(fleet, *mover.node).ok()) return absl::OkStatus();
  const auto all_serve = [&] {
    for (const Node& node : mover.nodes) {
      RETURN_IF_ERROR(base::Annotate(Serving(fleet, node).status(),
                                     "it is left alone because of " + node.name));
    }
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(fleet.Await(all_serve));
  if (heir == nullptr) return absl::OkStatus();
  ASSIGN_OR_RETURN(const bool has_led, HandOver(fleet, *mover.node, *heir));
  if (has_led) doing.say("handed the leadership to " + heir->name);
  return absl::OkStatus();
}

// Both servers log JSON, of which people need two fields.
std::string GistOf(const std::string& line) {
  const auto entry = nlohmann::json::parse(line, nullptr, /*allow_exceptions=*/false);
  const std::string message = kube::TextAt(entry, "msg"), error = kube::TextAt(entry, "error");
  if (message.empty()) return text::Escape(line);
  return text::Escape(error.empty() ? message : message + ": " + error);
}

// What the probes of one wait have shown.
struct Starting {
  bool old_runs = false, new_runs = false;  // at the last one
  std::set<std::string> starts;
  std::string said;  // by the newest server that has said something

  void Take(const std::string& probe) {
    old_runs = new_runs = false;
    std::istringstream lines(probe);
    for (std::string line; std::getline(lines, line);) {
      old_runs = old_runs || line == "old";
      new_runs = new_runs || line == "new";
      if (line.starts_with("start ")) starts.insert(line);
      if (line.starts_with("said ") && line != "said ")
        said = GistOf(line.substr(line.find(' ') + 1));
    }
  }
};

absl::Status CheckNewServer(const Fleet& fleet, const Mover& mover, const Starting& starting,
                            const std::optional<Server>& wanted) {
  const char* const log = mover.IsUnit() ? "`journalctl -u engram`" : "the kubelet's log";
  if (starting.old_runs)
    return absl::UnavailableError(fmt::format("its old server was not stopped: read {}", log));
  if (!starting.new_runs && starting.starts.empty())
    return absl::UnavailableError(fmt::format("no server was started: read {}", log));
  if (!starting.new_runs) return absl::UnavailableError("its server does not start");
  RETURN_IF_ERROR(Serving(fleet, *mover.node).status());
  if (!wanted) return absl::OkStatus();
  ASSIGN_OR_RETURN(const Server running, AskServer(fleet, *mover.node));
  if (running.IsLike(*wanted)) return absl::OkStatus();
  return absl::UnavailableError(fmt::format("it runs {}, not {}", running.Text(), wanted->Text()));
}

absl::Status AwaitNewServer(const Doing& doing, const Mover& mover,
                            const std::optional<Server>& wanted) {
  const Fleet& fleet = doing.fleet;
  Starting starting;
  absl::Status state;
  bool has_told = mover.IsUnit();
  const auto has_settled = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const std::string probe,
                     fleet.remote(mover.node->destination).Run(mover.head + kProbeMove));
    starting.Take(probe);
    if (!starting.old_runs && !starting.new_runs && !std::exchange(has_told, true))
      doing.say("stopped; a kubelet can take a minute to start the next pod");
    state = CheckNewServer(fleet, mover, starting, wanted);
    if (state.ok() || starting.starts.size() >= kStartsMax) return absl::OkStatus();
    if (starting.said.empty()) return state;
    return absl::UnavailableError(fmt::format("{} ({})", base::Message(state), starting.said));
  };
  RETURN_IF_ERROR(fleet.Await(has_settled));
  if (state.ok()) return state;
  return absl::UnavailableError(fmt::format(
      "its server does not start{}", starting.said.empty() ? "" : " (" + starting.said + ")"));
}

// Putting back is a restart too, and the step may have failed because another member went down.
absl::Status CheckQuorumSpares(const Fleet& fleet, const Mover& mover) {
  ASSIGN_OR_RETURN(const std::string probe,
                   fleet.remote(mover.node->destination).Run(mover.head + kProbeMove));
  Starting starting;
  starting.Take(probe);
  if (starting.old_runs || !Serving(fleet, *mover.node).ok()) return absl::OkStatus();
  for (const Node& node : mover.nodes) {
    if (&node == mover.node || Serving(fleet, node).ok()) continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "it serves, and is not restarted while {} is down", node.name);
  }
  return absl::OkStatus();
}

absl::Status PutBack(const Doing& doing, const Mover& mover, Version from) {
  const Fleet& fleet = doing.fleet;
  ASSIGN_OR_RETURN(const std::string begun,
                   fleet.remote(mover.node->destination)
                       .Run(fmt::format("[ ! -e {}/version ] || echo 1", kMoveFolder)));
  if (begun.empty()) return absl::OkStatus();
  RETURN_IF_ERROR(CheckOpens(fleet, mover.nodes, from.Series()));
  RETURN_IF_ERROR(CheckQuorumSpares(fleet, mover));
  RETURN_IF_ERROR(
      mover.Change(fleet, std::string(kPutBack) + (mover.IsUnit() ? kRestartUnit : "")));
  RETURN_IF_ERROR(AwaitNewServer(doing, mover, std::nullopt));
  RETURN_IF_ERROR(AwaitReconnected(fleet, *mover.node));
  RETURN_IF_ERROR(mover.Change(fleet, kEndMove));
  doing.say("put back, and serving");
  return absl::OkStatus();
}

std::string ChangeByHand(const Change& change, const Mover& mover) {
  std::string lines = fmt::format("# Keep a copy of {} outside its folder.", mover.Definition());
  if (!change.pod) return lines + "\n# The unit is to run " + change.program + ".";
  lines += "\n# It gets the image " + change.pod->image + ", and ";
  return lines + (change.pod->record.empty()
                      ? "no --engram-* flag that this server lacks."
                      : fmt::format("--{}={}.", kRecordFlag, change.pod->record));
}

void AddChangeTasks(const Change& change, const Mover& mover, Version from, engine::Step* step) {
  const Node& node = *mover.node;
  // A unit's restart is this step's own doing, and a kubelet's follows a change of the manifest.
  const bool restarts =
      change.definition || change.relinks || (mover.IsUnit() && !MovingFrom(node));
  const std::string begin = fmt::format("version={}.{} restarts={:d}\n{}", from.SeriesText(),
                                        from.patch, restarts, kBeginMove);
  step->tasks.push_back(
      mover.Task([=](const Doing& doing) { return mover.Change(doing.fleet, begin); },
                 ChangeByHand(change, mover)));
  if (change.definition && !change.definition->empty()) {
    const auto old = node.host.files.find(mover.Definition());
    engine::File file = old == node.host.files.end() ? engine::File{.mode = 0644} : old->second;
    file.content = *change.definition;
    step->tasks.push_back({node.name, node.destination,
                           engine::Write{.puts = {{mover.Definition(), file, /*replace=*/true}}}});
  }
  if (!mover.IsUnit()) return;
  std::string script, by_hand;
  if (change.definition && change.definition->empty())
    script = by_hand = fmt::format("rm -f {}\n", kEtcdDropIn);
  if (change.relinks) {
    script += fmt::format("point {}\n", Quote(change.program));
    by_hand += fmt::format("ln -sfn {} {}\n", text::ShellQuote(change.program), kServerLink);
  }
  script += kRestartUnit;
  step->tasks.push_back(
      mover.Task([=](const Doing& doing) { return mover.Change(doing.fleet, script); },
                 by_hand + "systemctl daemon-reload\nsystemctl restart engram"));
}

}  // namespace

engine::Step MoveStep(const Change& change, const Server& target, Version from, Nodes nodes,
                      const Node* heir) {
  const Node& node = *change.node;
  CHECK(heir != &node);
  Mover mover{.node = &node, .nodes = nodes};
  mover.head = fmt::format("{}state={} link={} definition={}\nlogs() {{ {}; }}\n{}",
                           engine::MemberPrologue(node.setup), kMoveFolder, kServerLink,
                           Quote(mover.Definition()),
                           change.pod ? "ls -tr " + change.pod->logs : ":", kMoveFunctions);

  engine::Step step{.title = fmt::format("Move {} to {}", node.name, target.Text())};
  step.tasks.push_back(mover.Task(
      [=](const Doing& doing) { return ClearTheWay(doing, mover, target.Series(), heir); },
      "engramctl endpoint health --cluster" +
          (heir == nullptr
               ? ""
               : fmt::format("\n# If it leads:\nengramctl move-leader {:x}", heir->member.id))));
  AddChangeTasks(change, mover, from, &step);
  step.tasks.push_back(
      mover.Task([=](const Doing& doing) { return AwaitNewServer(doing, mover, target); },
                 "# Wait until a new process serves, then:\nengramctl endpoint health --cluster",
                 "serves with " + target.Text()));
  if (nodes.size() > 1) {
    step.tasks.push_back(
        mover.Task([=](const Doing& doing) { return AwaitEqualData(doing.fleet, nodes); },
                   "# Members at the same revision must show the same hash:\n"
                   "engramctl endpoint hashkv --cluster -w table",
                   "has the same hash as the others"));
  }
  if (node.setup.api_server) {
    step.tasks.push_back(
        mover.Task([=](const Doing& doing) { return AwaitReconnected(doing.fleet, *mover.node); },
                   "# Wait until this host's API server is ready.", "its API server is ready"));
  }
  step.tasks.push_back(
      mover.Task([=](const Doing& doing) { return mover.Change(doing.fleet, kEndMove); }, ""));
  step.undo.push_back(mover.Task([=](const Doing& doing) { return PutBack(doing, mover, from); },
                                 "# Undo these changes, and wait until the member serves."));
  return step;
}

}  // namespace switchover
