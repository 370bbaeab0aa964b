#include "recover/by_hand.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/files.h"
#include "base/urls.h"
#include "restore/destination.h"
#include "text/escape.h"

namespace recover {
namespace {

using engine::MemberSetup;
using restore::HostBundle;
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
  RunbookWriter(const Plan& plan, const Particulars& told)
      : plan_(plan), told_(told), access_(told.access) {}

  std::vector<RunbookStep> Write() const {
    std::vector<RunbookStep> steps;
    for (const Step& step : plan_.steps) {
      RunbookStep written{.title = step.work.title + "."};
      // `apply` restores and swaps in one command.
      if (step.kind == Step::Kind::kSwap) written = RestoreStep();
      for (const size_t i : step.members) {
        HostCommands host = CommandsOf(step.kind, plan_.members[i]);
        host.member = plan_.members[i].seat.name;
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
  HostCommands CommandsOf(Step::Kind kind, const Member& planned) const {
    const MemberSetup& member = planned.setup.member;
    switch (kind) {
      case Step::Kind::kStop:
        return Stop(member);
      case Step::Kind::kPutBackFiles:
        return Extract(member, planned.bundle);
      case Step::Kind::kSwap:
        return Apply(member, planned.setup.service);
      case Step::Kind::kStart:
        return StartMember(member);
      case Step::Kind::kJoin:
        return Join(planned);
      case Step::Kind::kStartApiServers:
        return StartClients(member);
      default:
        return {};
    }
  }

  HostCommands CommonCommandsOf(Step::Kind kind) const {
    HostCommands here;
    if (kind == Step::Kind::kPutBackFiles && plan_.journal.action != Action::kRepair)
      return BundleNotes();
    if (kind == Step::Kind::kAwait) return Check();
    if (kind != Step::Kind::kRemove) return here;
    for (const Member& member : plan_.members) {
      const auto id = told_.ids.find(member.seat.name);
      if (member.treatment == Treatment::kReplace && id != told_.ids.end())
        here.commands.push_back(
            fmt::format("{} member remove {:x}", HealthyCtl(access_), id->second));
    }
    return here;
  }

  std::string Keeper(Words words, const Words& flags) const {
    words.insert(words.begin(), "engram-keeper");
    words.push_back(told_.restoration.cluster);
    words.insert(words.end(), access_.keeper_flags.begin(), access_.keeper_flags.end());
    words.insert(words.end(), flags.begin(), flags.end());
    return ShellCommand(words);
  }

  static std::string HoldDir(const MemberSetup& member) {
    return base::DirName(HeldPath(member.etcd_manifest));
  }

  HostCommands Stop(const MemberSetup& member) const {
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

  HostCommands Extract(const MemberSetup& member, const std::string& bundle) const {
    if (bundle.empty()) return {};
    Words flags = {"--point", bundle, "--into", "/", "--keep-existing"};
    if (!member.etcd_manifest.empty()) AddFlag(&flags, "--hold-manifests", HoldDir(member));
    const std::string command = Keeper({"bundle", "extract"}, flags);
    if (!member.etcd_manifest.empty()) return {.commands = {command}};
    // Manifests in it may name old addresses, and a kubelet would start them at once.
    return {.notes = {"If files are missing, copy them with cp -a from the output of: " +
                      ExtractAside(bundle)}};
  }

  std::string ExtractAside(const std::string& bundle) const {
    return Keeper({"bundle", "extract"}, {"--point", bundle, "--into", "/root/bundle"});
  }

  HostCommands BundleNotes() const {
    HostCommands here;
    for (const HostBundle& bundle : told_.bundles) {
      if (std::ranges::count(plan_.members, bundle.name, &Member::bundle) == 0) {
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
    if (told_.bundles.empty()) here.notes.push_back("These files were not backed up.");
    for (const std::string& what : told_.undecryptable) {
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
  HostCommands Apply(const MemberSetup& member, Service service) const {
    Words flags = {"--plan", "-", "--name", member.name, "--data-dir", member.data_dir};
    AddFlag(&flags, "--wal-dir", member.wal_dir);
    AddFlag(&flags, "--owner", member.owner);
    flags.insert(flags.end(), {"--move-old", "--wait", kStopWait});
    const std::string agreement =
        RestorationJson(told_.restoration)
            .dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
    HostCommands host{.commands = {fmt::format("printf %s {} | {}", text::ShellQuote(agreement),
                                               Keeper({"apply"}, flags))}};
    if (service == Service::kUnknown) {
      host.notes = {
          "Check that --data-dir is where this host's server keeps its data. Engram's systemd unit "
          "uses /var/lib/engram."};
    }
    return host;
  }

  HostCommands StartMember(const MemberSetup& member) const {
    if (member.etcd_manifest.empty()) return StartOf(member);
    // Without the restored member, etcd would start on the old data or as an empty cluster.
    const std::string restored =
        restore::RestoredMarker(member.data_dir, OldDataName(told_.restoration));
    const std::string move =
        ShellCommand({"mv", HeldPath(member.etcd_manifest), member.etcd_manifest});
    return {.commands = {ShellCommand({"mkdir", "-p", base::DirName(member.etcd_manifest)}),
                         fmt::format("ls {} && {}", text::ShellQuote(restored), move)}};
  }

  // Without certificates of its own, the planning host leaves this to a member's host.
  HostCommands Check() const {
    Words endpoints;
    for (const Member& member : plan_.members) {
      const Words& urls = member.setup.member.client_urls;
      if (!urls.empty()) endpoints.push_back(urls[0]);
    }
    if (endpoints.size() < plan_.members.size()) {
      return {.notes = {"The client URLs are not known: run `etcdctl endpoint health` and "
                        "`etcdctl endpoint hashkv` on them."}};
    }
    HostCommands host{.notes = {"All must show the same hash."}};
    const bool lacks_tls = access_.ca_file.empty() && access_.cert_file.empty() &&
                           endpoints.front().starts_with("https:");
    const Access access = lacks_tls ? AccessOn(plan_.members.front()) : access_;
    if (access.cert_file != access_.cert_file) host.member = plan_.members.front().seat.name;
    const std::string etcdctl = EtcdctlCommand(endpoints, access);
    host.commands = {Retried(etcdctl + " endpoint health"), etcdctl + " endpoint hashkv"};
    return host;
  }

  // With the certificate that the member's bundle names, if there is one.
  Access AccessOn(const Member& member) const {
    Access access = access_;
    if (member.setup.service == Service::kUnknown) return access;
    access.ca_file = member.setup.tls.ca_file;
    access.cert_file = member.setup.tls.cert_file;
    access.key_file = member.setup.tls.key_file;
    return access;
  }

  static std::string Retried(const std::string& command) {
    return fmt::format("for try in $(seq 150); do {} && break; sleep 2; done", command);
  }

  std::string HealthyCtl(const Access& access) const {
    Words endpoints;
    for (const Member& member : plan_.members) {
      const Words& urls = member.setup.member.client_urls;
      if (member.treatment == Treatment::kKeep && !urls.empty()) endpoints.push_back(urls[0]);
    }
    return EtcdctlCommand(endpoints, access);
  }

  // Failed members come back in the order of the plan.
  std::string InitialClusterOf(const Member& joiner) const {
    Words pairs;
    for (const Member& member : plan_.members) {
      if (member.treatment == Treatment::kReplace && &member > &joiner) continue;
      for (const std::string& url : member.seat.peer_urls)
        pairs.push_back(member.seat.name + "=" + url);
    }
    return CommaList(pairs);
  }

  HostCommands Join(const Member& joiner) const {
    const MemberSetup& member = joiner.setup.member;
    const std::string ctl = HealthyCtl(AccessOn(joiner)), cluster = InitialClusterOf(joiner);
    const std::string old = base::JoinPath(member.data_dir, OldDataName(told_.restoration));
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

  HostCommands StartClients(const MemberSetup& member) const {
    if (member.etcd_manifest.empty()) {
      return {.notes = {"Start the API server, with the members' addresses if they are new."}};
    }
    HostCommands host;
    for (const std::string& manifest : member.other_manifests) {
      host.commands.push_back(ShellCommand({"mv", HeldPath(manifest), manifest}));
    }
    return host;
  }

  const Plan& plan_;
  const Particulars& told_;
  const Access& access_;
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

HostCommands StartOf(const MemberSetup& member) {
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

std::vector<RunbookStep> StepsByHand(const Plan& plan, const Particulars& particulars) {
  return RunbookWriter(plan, particulars).Write();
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
