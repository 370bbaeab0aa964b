#include "recover/runbook.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/files.h"
#include "base/time_text.h"
#include "base/urls.h"
#include "recover/plan.h"
#include "restore/destination.h"
#include "text/escape.h"

namespace recover {
namespace {

using restore::HostBundle;
using restore::MemberPlan;
using restore::RecoveryPlan;
using Words = std::vector<std::string>;

// The kubelet looks for changed manifests every 20 s, and a pod may take 30 s to stop.
constexpr char kStopWait[] = "3m";

std::string CommaList(const Words& words) { return fmt::format("{}", fmt::join(words, ",")); }

void AddFlag(Words* words, const char* flag, const std::string& value) {
  if (!value.empty()) words->insert(words->end(), {flag, value});
}

// Servers listen on addresses, not on names.
std::string ListenUrls(const Words& urls) {
  Words listen;
  for (const std::string& advertised : urls) {
    const auto url = base::ParseUrl(advertised);
    const bool named = url.ok() && !url->is_unix() && !base::IsBindable(*url);
    listen.push_back(named ? fmt::format("{}://0.0.0.0:{}", url->scheme, url->port) : advertised);
  }
  return CommaList(listen);
}

class RunbookWriter {
 public:
  RunbookWriter(const RecoveryPlan& plan, const Access& access,
                const std::map<std::string, uint64_t>& failed)
      : plan_(plan), access_(access), failed_(failed) {}

  std::vector<RunbookStep> Write() const {
    std::vector<RunbookStep> steps;
    for (const Step& step : StepsOf(TypedPlan())) {
      RunbookStep written{.title = StepTitle(step.kind) + "."};
      // `apply` restores and swaps in one command.
      if (step.kind == Step::Kind::kSwap) written = RestoreStep();
      for (const size_t i : step.members) {
        HostCommands host = CommandsOf(step.kind, plan_.members[i]);
        host.member = plan_.members[i].name;
        if (!host.commands.empty() || !host.notes.empty()) written.hosts.push_back(std::move(host));
      }
      HostCommands common = CommonCommandsOf(step.kind);
      if (!common.commands.empty() || !common.notes.empty())
        written.hosts.push_back(std::move(common));
      if (!written.hosts.empty()) steps.push_back(std::move(written));
    }
    return steps;
  }

 private:
  // No host was looked at, so each that is changed may lack files.
  Plan TypedPlan() const {
    Plan typed;
    typed.journal.action = !failed_.empty() ? Action::kRepair
                           : plan_.rollback ? Action::kRollBack
                                            : Action::kRestore;
    for (const MemberPlan& member : plan_.members) {
      Member& one = typed.members.emplace_back();
      if (!failed_.empty() && !failed_.contains(member.name)) continue;
      one.treatment = failed_.empty() ? Treatment::kRestore : Treatment::kReplace;
      one.setup.member = member;
      if (member.etcd_manifest.empty()) one.setup.member.other_manifests = {"unknown"};
      one.install.emplace_back();
    }
    return typed;
  }

  HostCommands CommandsOf(Step::Kind kind, const MemberPlan& member) const {
    switch (kind) {
      case Step::Kind::kStop:
        return Stop(member);
      case Step::Kind::kPutBackFiles:
        return Extract(member);
      case Step::Kind::kSwap:
        return Apply(member);
      case Step::Kind::kStart:
        return StartMember(member);
      case Step::Kind::kJoin:
        return Join(member);
      case Step::Kind::kStartApiServers:
        return StartClients(member);
      default:
        return {};
    }
  }

  HostCommands CommonCommandsOf(Step::Kind kind) const {
    HostCommands here;
    if (kind == Step::Kind::kPutBackFiles && failed_.empty()) return BundleNotes();
    if (kind == Step::Kind::kAwait) return Check();
    if (kind != Step::Kind::kRemove) return here;
    for (const auto& [name, id] : failed_) {
      here.commands.push_back(fmt::format("{} member remove {:x}", HealthyCtl(), id));
    }
    return here;
  }

  std::string Keeper(Words words, const Words& flags) const {
    words.insert(words.begin(), "engram-keeper");
    words.push_back(plan_.agreement.cluster);
    words.insert(words.end(), access_.keeper_flags.begin(), access_.keeper_flags.end());
    words.insert(words.end(), flags.begin(), flags.end());
    return ShellCommand(words);
  }

  static std::string HoldDir(const MemberPlan& member) {
    return base::DirName(HeldPath(member.etcd_manifest));
  }

  HostCommands Stop(const MemberPlan& member) const {
    if (member.etcd_manifest.empty()) {
      return {.notes = {"Stop the API server and etcd in the way that this host runs them, such "
                        "as: systemctl stop engram (or etcd)"}};
    }
    HostCommands host{.commands = {ShellCommand({"mkdir", "-p", HoldDir(member)})}};
    Words manifests = member.other_manifests;
    manifests.push_back(member.etcd_manifest);
    for (const std::string& manifest : manifests) {
      host.commands.push_back(fmt::format("[ ! -e {} ] || {}", text::ShellQuote(manifest),
                                          ShellCommand({"mv", manifest, HeldPath(manifest)})));
    }
    return host;
  }

  HostCommands Extract(const MemberPlan& member) const {
    if (member.bundle.empty()) return {};
    Words flags = {"--point", member.bundle, "--into", "/", "--keep-existing"};
    if (!member.etcd_manifest.empty()) AddFlag(&flags, "--hold-manifests", HoldDir(member));
    const std::string command = Keeper({"bundle", "extract"}, flags);
    if (!member.etcd_manifest.empty()) return {.commands = {command}};
    // Manifests in it may name old addresses, and a kubelet would start them at once.
    return {.notes = {"If files are missing, copy them with cp -a from the output of: " +
                      ExtractAside(member.bundle)}};
  }

  std::string ExtractAside(const std::string& bundle) const {
    return Keeper({"bundle", "extract"}, {"--point", bundle, "--into", "/root/bundle"});
  }

  HostCommands BundleNotes() const {
    HostCommands here;
    for (const HostBundle& bundle : plan_.bundles) {
      const bool used = std::any_of(plan_.members.begin(), plan_.members.end(),
                                    [&](const MemberPlan& m) { return m.bundle == bundle.name; });
      if (!used) {
        here.notes.push_back(fmt::format("The files of {} match no member. To get them: {}",
                                         bundle.origin, ExtractAside(bundle.name)));
      }
      if (!bundle.newest) {
        here.notes.push_back(
            fmt::format("The newest bundle of {} is unreadable, incomplete or lacks a key that the "
                        "restored values need. "
                        "The encryption configuration in use must have the keys of: {}",
                        bundle.origin, ExtractAside(bundle.name)));
      }
    }
    if (plan_.bundles.empty()) here.notes.push_back("These files were not backed up.");
    for (const std::string& what : plan_.undecryptable) {
      here.notes.push_back("NOBODY CAN READ THE ENCRYPTED VALUES without their key: " + what);
    }
    return here;
  }

  RunbookStep RestoreStep() const {
    RunbookStep step{
        .title = access_.has_endpoints
                     ? "Restore the members. Each waits until the old ones have stopped, and keeps "
                       "the old data."
                     : "Make sure that the old members have stopped: without --endpoints nothing "
                       "checks it. Then restore the members. Each keeps the old data."};
    if (!access_.folders.empty() && plan_.members.size() > 1) {
      step.hosts.emplace_back().notes.push_back(fmt::format(
          "Every host needs the backups that this one has in {}. If that is this host's own disk, "
          "copy it to them and give `apply` the copy as --store, or use `recover`.",
          fmt::join(access_.folders, " or ")));
    }
    return step;
  }

  // The plan is part of the command, so that no file has to be copied to the hosts.
  HostCommands Apply(const MemberPlan& member) const {
    Words flags = {"--plan", "-", "--name", member.name, "--data-dir", member.data_dir};
    AddFlag(&flags, "--wal-dir", member.wal_dir);
    AddFlag(&flags, "--owner", member.owner);
    flags.insert(flags.end(), {"--move-old", "--wait", kStopWait});
    const std::string agreement =
        AgreementJson(plan_.agreement)
            .dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
    HostCommands host{.commands = {fmt::format("printf %s {} | {}", text::ShellQuote(agreement),
                                               Keeper({"apply"}, flags))}};
    if (member.etcd_manifest.empty()) {
      host.notes = {
          "Check that --data-dir is where this host's server keeps its data. Engram's systemd unit "
          "uses /var/lib/engram."};
    }
    return host;
  }

  HostCommands StartMember(const MemberPlan& member) const {
    if (member.etcd_manifest.empty()) return StartOf(member);
    // Without the restored member, etcd would start on the old data or as an empty cluster.
    const std::string restored =
        restore::RestoredMarker(member.data_dir, OldDataName(plan_.agreement));
    const std::string move =
        ShellCommand({"mv", HeldPath(member.etcd_manifest), member.etcd_manifest});
    return {.commands = {ShellCommand({"mkdir", "-p", base::DirName(member.etcd_manifest)}),
                         fmt::format("ls {} && {}", text::ShellQuote(restored), move)}};
  }

  // Without certificates of its own, the planning host leaves this to a member's host.
  HostCommands Check() const {
    Words endpoints;
    for (const MemberPlan& member : plan_.members) {
      if (!member.client_urls.empty()) endpoints.push_back(member.client_urls[0]);
    }
    if (endpoints.size() < plan_.members.size()) {
      return {.notes = {"The client URLs are not known: run `etcdctl endpoint health` and "
                        "`etcdctl endpoint hashkv` on them."}};
    }
    HostCommands host{.notes = {"All must show the same hash."}};
    const bool lacks_tls = access_.ca_file.empty() && access_.cert_file.empty() &&
                           endpoints.front().starts_with("https:");
    const Access access = lacks_tls ? AccessOn(plan_.members.front()) : access_;
    if (access.cert_file != access_.cert_file) host.member = plan_.members.front().name;
    const std::string etcdctl = EtcdctlCommand(endpoints, access);
    host.commands = {Retried(etcdctl + " endpoint health"), etcdctl + " endpoint hashkv"};
    return host;
  }

  // With the certificate that the member's manifest names, if there is one.
  Access AccessOn(const MemberPlan& member) const {
    Access access = access_;
    for (const HostBundle& bundle : plan_.bundles) {
      for (const bundle::StaticPod& pod : bundle.pods) {
        if (bundle.name != member.bundle || !pod.IsEtcd()) continue;
        access.ca_file = pod.HostPath(pod.Flag("trusted-ca-file"));
        access.cert_file = pod.HostPath(pod.Flag("cert-file"));
        access.key_file = pod.HostPath(pod.Flag("key-file"));
      }
    }
    return access;
  }

  static std::string Retried(const std::string& command) {
    return fmt::format("for try in $(seq 150); do {} && break; sleep 2; done", command);
  }

  std::string HealthyCtl(const MemberPlan* on = nullptr) const {
    Words endpoints;
    for (const MemberPlan& member : plan_.members) {
      if (failed_.contains(member.name) || member.client_urls.empty()) continue;
      endpoints.push_back(member.client_urls[0]);
    }
    return EtcdctlCommand(endpoints, on == nullptr ? access_ : AccessOn(*on));
  }

  // Failed members come back in the order of their names.
  std::string InitialClusterOf(const MemberPlan& joiner) const {
    Words pairs;
    for (const MemberPlan& member : plan_.members) {
      if (failed_.contains(member.name) && member.name > joiner.name) continue;
      for (const std::string& url : member.peer_urls) pairs.push_back(member.name + "=" + url);
    }
    return CommaList(pairs);
  }

  HostCommands Join(const MemberPlan& member) const {
    const std::string ctl = HealthyCtl(&member), cluster = InitialClusterOf(member);
    const std::string old = base::JoinPath(member.data_dir, OldDataName(plan_.agreement));
    const std::string db = text::ShellQuote(base::JoinPath(member.data_dir, "member/snap/db"));
    HostCommands host{.commands = {fmt::format("[ ! -e {0} ] || flock -w 180 {0} true", db),
                                   ShellCommand({"mkdir", "-p", old})}};
    for (const std::string& path : {base::JoinPath(member.data_dir, "member"), member.wal_dir}) {
      if (path.empty()) continue;
      host.commands.push_back(fmt::format("[ ! -e {} ] || {}", text::ShellQuote(path),
                                          ShellCommand({"mv", path, old})));
    }
    host.commands.push_back(
        Retried(fmt::format("{} {}", ctl,
                            ShellCommand({"member", "add", member.name, "--learner", "--peer-urls",
                                          CommaList(member.peer_urls)}))));
    if (member.etcd_manifest.empty()) {
      host.notes = {fmt::format(
          "Check that {} is where this host's server keeps its data. Before the last command, "
          "start the server with: {}",
          member.data_dir,
          ShellCommand({"--initial-cluster-state", "existing", "--initial-cluster", cluster}))};
    } else {
      std::string replacement;
      for (const char c : cluster) {
        if (c == '\\' || c == '&' || c == '|' || c == '\n') replacement += '\\';
        replacement += c;
      }
      const std::string held = HeldPath(member.etcd_manifest);
      host.notes = {"The kubelet starts the member from its manifest, so its flags change there."};
      host.commands.push_back(ShellCommand(
          {"sed", "-i", "-e", "/^ *- --initial-cluster-state=/d", "-e",
           fmt::format(R"(s|^\( *- --initial-cluster\)=.*|\1={}\n\1-state=existing|)", replacement),
           held}));
      // In a manifest of another layout, sed changes nothing.
      host.commands.push_back(fmt::format(
          "{} && {}", ShellCommand({"grep", "-Fe", "--initial-cluster=" + cluster, held}),
          ShellCommand({"mv", held, member.etcd_manifest})));
    }
    host.commands.push_back(
        Retried(fmt::format("{0} member promote \"$({0} member list | grep -F {1} | cut -d, -f1)\"",
                            ctl, text::ShellQuote(member.peer_urls[0] + ","))));
    return host;
  }

  HostCommands StartClients(const MemberPlan& member) const {
    if (member.etcd_manifest.empty()) {
      return {.notes = {"Start the API server, with the members' addresses if they are new."}};
    }
    HostCommands host;
    for (const std::string& manifest : member.other_manifests) {
      host.commands.push_back(ShellCommand({"mv", HeldPath(manifest), manifest}));
    }
    return host;
  }

  const RecoveryPlan& plan_;
  const Access& access_;
  const std::map<std::string, uint64_t>& failed_;
};

}  // namespace

std::string ShellCommand(const std::vector<std::string>& words) {
  std::string command;
  for (const std::string& word : words) {
    command += (command.empty() ? "" : " ") + text::ShellQuote(word);
  }
  return command;
}

std::string EtcdctlCommand(const std::vector<std::string>& endpoints, const Access& access) {
  std::string command;
  for (const auto& [name, value] :
       {std::pair("ENDPOINTS", CommaList(endpoints)), std::pair("CACERT", access.ca_file),
        std::pair("CERT", access.cert_file), std::pair("KEY", access.key_file),
        std::pair("USER", access.user)}) {
    if (!value.empty()) command += fmt::format("ETCDCTL_{}={} ", name, text::ShellQuote(value));
  }
  if (!access.password_file.empty()) {
    command +=
        fmt::format("ETCDCTL_PASSWORD=\"$(cat {})\" ", text::ShellQuote(access.password_file));
  }
  return command + access.ctl;
}

HostCommands StartOf(const MemberPlan& member) {
  Words flags = {"--name", member.name, "--data-dir", member.data_dir};
  AddFlag(&flags, "--wal-dir", member.wal_dir);
  AddFlag(&flags, "--listen-peer-urls", ListenUrls(member.peer_urls));
  const auto plain = [](const Words& urls) {
    return !urls.empty() && std::all_of(urls.begin(), urls.end(), [](const std::string& url) {
      return url.starts_with("http://");
    });
  };
  if (!plain(member.peer_urls) || !plain(member.client_urls)) {
    return {.notes = {"Start etcd with its usual certificates and client URLs, and with: " +
                      ShellCommand(flags)}};
  }
  AddFlag(&flags, "--listen-client-urls", ListenUrls(member.client_urls));
  AddFlag(&flags, "--advertise-client-urls", CommaList(member.client_urls));
  return {.notes = {"Start the server's service with these flags, or run this in a terminal of its "
                    "own (for Engram, with `engram` in place of `etcd`):"},
          .commands = {"etcd " + ShellCommand(flags)}};
}

std::vector<RunbookStep> MakeRunbook(const RecoveryPlan& plan, const Access& access,
                                     const std::map<std::string, uint64_t>& failed) {
  return RunbookWriter(plan, access, failed).Write();
}

std::string StepsText(const std::vector<RunbookStep>& steps, const std::string& recover_command) {
  std::string out =
      "# `" + text::Escape(recover_command) +
      "` does all of this over ssh.\n"
      "# Run the commands as root. Finish each step on all hosts before you begin the next.\n";
  for (size_t i = 0; i < steps.size(); ++i) {
    out += fmt::format("\n# {}. {}\n", i + 1, steps[i].title);
    for (const HostCommands& host : steps[i].hosts) {
      out +=
          fmt::format("## on {}\n", host.member.empty() ? "this host" : text::Escape(host.member));
      for (const std::string& note : host.notes) out += "# " + text::Escape(note) + "\n";
      for (const std::string& command : host.commands) out += command + "\n";
    }
  }
  return out;
}

std::string RunbookText(const RecoveryPlan& plan, const std::vector<RunbookStep>& steps,
                        const std::string& recover_command) {
  std::string out;
  const auto comment = [&](const std::string& line) { out += "# " + text::Escape(line) + "\n"; };
  const restore::Agreement& agreed = plan.agreement;
  comment(fmt::format("{} of {} to revision {} (written by {}).",
                      plan.rollback ? "Rollback" : "Recovery", agreed.cluster, agreed.revision,
                      base::Rfc3339(plan.seen, 0)));
  if (plan.rollback)
    comment("The cluster is healthy: what it writes until it is stopped is lost as well.");
  comment(fmt::format("Lost: {}.", plan.loss.Text()));
  comment(fmt::format("Users and roles are those of the snapshot of {}; leases restart their TTL.",
                      base::Rfc3339(plan.snapshot_time, 0)));
  comment(fmt::format("The revision is bumped to {} and marked compacted, so clients relist.",
                      agreed.bump_to));
  out += StepsText(steps, recover_command) + "\n";
  comment("New addresses go into the keeper's `endpoints`. Its next snapshot begins a timeline.");
  comment("Until then `status` reports a diverged history, and prints the command that ends it.");
  comment(
      "If the keeper's host was lost too, run `init` as before, with --kit in place of --store.");
  comment(fmt::format(
      "To go back, if the members had data: stop them, and swap each one's data with what is in {} "
      "inside its data and WAL directories.",
      OldDataName(agreed)));
  return out;
}

nlohmann::json RunbookJson(const std::vector<RunbookStep>& steps) {
  nlohmann::json json = nlohmann::json::array();
  for (const RunbookStep& step : steps) {
    nlohmann::json hosts = nlohmann::json::array();
    for (const HostCommands& host : step.hosts) {
      hosts.push_back(
          {{"member", host.member}, {"notes", host.notes}, {"commands", host.commands}});
    }
    json.push_back({{"title", step.title}, {"hosts", std::move(hosts)}});
  }
  return json;
}

}  // namespace recover
