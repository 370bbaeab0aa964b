#include "switchover/trial.h"

#include <fmt/format.h>

#include <utility>

#include "base/status.h"
#include "provision/facts.h"
#include "provision/keeper_steps.h"
#include "text/escape.h"

namespace switchover {
namespace {

using engine::Doing;
using engine::Quote;

// Not in /run, where many hosts forbid programs. A mount that a power cut left would be reused.
constexpr char kMountImage[] = R"sh(trial=/opt/.engram-trial
root=$trial/root server=$trial/server
unmount() { images unmount --rm "$root" >/dev/null 2>&1 || true; rm -f "$server"; rmdir "$root" "$trial" 2>/dev/null || true; }
unmount
trap unmount EXIT
mkdir -p "$root"
why=$(images mount "$image" "$root" 2>&1 >/dev/null) || fail "cannot mount $image: $why"
found=
for folder in '' /bin/ /usr/bin/ /usr/local/bin/; do [ ! -f "$root$folder$program" ] || found=$root$folder$program; done
[ -n "$found" ] || fail "the image $image has no program $program"
loader=
for file in "$root"/lib/*-linux-gnu/ld-linux*; do
  [ "$is_engram" = 0 ] || [ ! -f "$file" ] || loader="$file --library-path ${file%/*}"
done
printf '#!/bin/sh\nexec %s %s "$@"\n' "$loader" "$found" >"$server"
chmod 755 "$server"
)sh";

// Both servers read all flags before they print their version.
constexpr char kTryFlags[] = R"sh(out=$(timeout 60 "$server" "$@" --version 2>&1) ||
  fail "$name does not start with its member's flags: $(printf '%s\n' "${out:-exit status $?}" | head -n 1)"
printf '%s\n' "$out"
)sh";

// The keepers count a failed drill against the backups, so the usual one follows it.
constexpr char kDrillOnTarget[] = R"sh(out=$(drill --server "$server" 2>&1) && exit 0
why=$(printf '%s\n' "$out" | sed -n -e '/FAILED: /{p;q;}' -e '$p' | tr -s ' ' | cut -c -300)
drill >/dev/null 2>&1 || fail "the drill fails, also with the keeper's own server: $why"
fail "the drill fails on $name, and passes on the keeper's own server: $why"
)sh";

// Sets $server to a program of the host that is the target, and $name.
std::string TargetPrologue(const Change& change, const Server& target) {
  const std::string head =
      fmt::format("{}name={}\n", provision::HostFunctions(), Quote(target.Text()));
  if (!change.pod) return fmt::format("{}server={}\n", head, Quote(change.program));
  return fmt::format("{}image={} program={} is_engram={:d}\n{}", head, Quote(change.pod->image),
                     Quote(change.pod->command.front()), !target.engram.empty(), kMountImage);
}

std::string WhereItIs(const Change& change) {
  return change.pod ? "the server of " + change.pod->image : change.program;
}

engine::Task TryFlags(const Change& change, const Server& target) {
  const engine::Node& node = *change.node;
  std::string words;
  for (size_t i = 1; change.pod && i < change.pod->command.size(); ++i)
    words += " " + Quote(change.pod->command[i]);
  const std::string script =
      fmt::format("{}set --{}\n{}", TargetPrologue(change, target), words, kTryFlags);
  const auto run = [&node, script, target,
                    where = WhereItIs(change)](const Doing& doing) -> absl::Status {
    ASSIGN_OR_RETURN(const std::string output, doing.fleet.remote(node.destination).Run(script));
    const std::optional<Server> server = ServerOfVersionOutput(output);
    if (server && server->IsLike(target)) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{} is {}, not {}", where,
                            server ? server->Text() : "another program", target.Text());
  };
  return {node.name, node.destination,
          engine::Call{run, fmt::format("# Run {} with the member's flags and --version.",
                                        WhereItIs(change))}};
}

engine::Task LongScript(const engine::Node& node, std::string script, std::string by_hand,
                        std::string done) {
  const auto run = [&node, script = std::move(script)](const Doing& doing) {
    return doing.fleet.remote(node.destination).Change(script, {.timeout = engine::kCopyTimeout});
  };
  return {node.name, node.destination, engine::Call{run, std::move(by_hand)}, std::move(done)};
}

}  // namespace

engine::Step FlagsStep(std::span<const Change> changes, const Server& target) {
  engine::Step step{.title = fmt::format("Check that {} takes each member's flags", target.Text())};
  for (const Change& change : changes) step.tasks.push_back(TryFlags(change, target));
  return step;
}

engine::Step BackupStep(const engine::Node& node, const std::string& cluster) {
  const std::string line = provision::KeeperCommand(node.setup, "backup", cluster);
  return {
      .title = "Take a snapshot on " + node.name,
      .tasks = {LongScript(node, provision::HostFunctions() + line, line, "every store has it")}};
}

engine::Step BundleStep(std::span<const engine::Node* const> nodes, const std::string& cluster) {
  engine::Step step{.title = "Bundle the hosts' changed files"};
  for (const engine::Node* node : nodes) {
    const std::string line = provision::KeeperCommand(node->setup, "bundle take", cluster);
    // Status 3: it is stored, but has failed a check, which is for the keeper's verdict to report.
    step.tasks.push_back(LongScript(*node, provision::HostFunctions() + line + " || [ $? = 3 ]",
                                    line, "every store has it"));
  }
  return step;
}

engine::Step DrillStep(const Change& change, const Server& target, const std::string& cluster) {
  const std::string line = provision::KeeperCommand(change.node->setup, "drill run", cluster);
  const std::string script = fmt::format("{}drill() {{ {} \"$@\"; }}\n{}",
                                         TargetPrologue(change, target), line, kDrillOnTarget);
  return {.title = fmt::format("Run a drill of that snapshot on {}", target.Text()),
          .tasks = {LongScript(
              *change.node, script,
              fmt::format("# PROGRAM is {}.\n{} --server PROGRAM", WhereItIs(change), line),
              "passed")}};
}

}  // namespace switchover
