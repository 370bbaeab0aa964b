#include "restore/runbook.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/files.h"
#include "base/time_text.h"
#include "base/urls.h"
#include "restore/destination.h"
#include "text/escape.h"

namespace restore {
namespace {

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
  RunbookWriter(const RecoveryPlan& plan, const Access& access) : plan_(plan), access_(access) {}

  std::vector<RunbookStep> Write() const {
    std::vector<RunbookStep> steps = {
        OnEachHost("Stop the API servers and the old members.", &RunbookWriter::Stop),
        PutBackFiles(),
        OnEachHost(access_.has_endpoints
                       ? "Restore the members. Each waits until the old ones have stopped, and "
                         "keeps the old data."
                       : "Make sure that the old members have stopped: without --endpoints nothing "
                         "checks it. Then restore the members. Each keeps the old data.",
                   &RunbookWriter::Apply),
        OnEachHost("Start the members, once every one of them is restored.",
                   &RunbookWriter::StartMember),
        Check(),
        OnEachHost("Start the API servers.", &RunbookWriter::StartClients)};
    std::erase_if(steps, [](const RunbookStep& step) { return step.hosts.empty(); });
    return steps;
  }

 private:
  RunbookStep OnEachHost(std::string title,
                         HostCommands (RunbookWriter::*write)(const MemberPlan&) const) const {
    RunbookStep step{.title = std::move(title)};
    for (const MemberPlan& member : plan_.members) {
      HostCommands host = (this->*write)(member);
      host.member = member.name;
      if (!host.commands.empty() || !host.notes.empty()) step.hosts.push_back(std::move(host));
    }
    return step;
  }

  std::string Keeper(Words words, const Words& flags) const {
    words.insert(words.begin(), "engram-keeper");
    words.push_back(plan_.agreement.cluster);
    words.insert(words.end(), access_.keeper_flags.begin(), access_.keeper_flags.end());
    words.insert(words.end(), flags.begin(), flags.end());
    return ShellCommand(words);
  }

  // Where manifests wait. It does not depend on the plan, so that a second plan finds them.
  static std::string HoldDir(const MemberPlan& member) {
    return base::DirName(member.etcd_manifest) + std::string(bundle::kStoppedSuffix);
  }
  static std::string Held(const MemberPlan& member, const std::string& manifest) {
    return base::JoinPath(HoldDir(member), base::BaseName(manifest));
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
                                          ShellCommand({"mv", manifest, Held(member, manifest)})));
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

  RunbookStep PutBackFiles() const {
    RunbookStep step = OnEachHost("Put back missing certificates and configuration files.",
                                  &RunbookWriter::Extract);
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
    if (!here.notes.empty()) step.hosts.push_back(std::move(here));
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
    const std::string restored = RestoredMarker(member.data_dir, OldDataName(plan_.agreement));
    const std::string move =
        ShellCommand({"mv", Held(member, member.etcd_manifest), member.etcd_manifest});
    return {.commands = {ShellCommand({"mkdir", "-p", base::DirName(member.etcd_manifest)}),
                         fmt::format("ls {} && {}", text::ShellQuote(restored), move)}};
  }

  RunbookStep Check() const {
    RunbookStep step{.title = "Wait until the members are healthy. All must show the same hash."};
    Words endpoints;
    for (const MemberPlan& member : plan_.members) {
      if (!member.client_urls.empty()) endpoints.push_back(member.client_urls[0]);
    }
    if (endpoints.size() < plan_.members.size()) {
      step.hosts = {{.notes = {"The client URLs are not known: run `etcdctl endpoint health` and "
                               "`etcdctl endpoint hashkv` on them."}}};
      return step;
    }
    const std::string etcdctl = EtcdctlCommand(endpoints, access_);
    step.hosts = {{.commands = {fmt::format("until {} endpoint health; do sleep 2; done", etcdctl),
                                etcdctl + " endpoint hashkv"}}};
    return step;
  }

  HostCommands StartClients(const MemberPlan& member) const {
    if (member.etcd_manifest.empty()) {
      return {.notes = {"Start the API server, with the members' addresses if they are new."}};
    }
    HostCommands host;
    for (const std::string& manifest : member.other_manifests) {
      host.commands.push_back(ShellCommand({"mv", Held(member, manifest), manifest}));
    }
    return host;
  }

  const RecoveryPlan& plan_;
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
  Words words = {access.ctl, "--endpoints", CommaList(endpoints)};
  AddFlag(&words, "--cacert", access.ca_file);
  AddFlag(&words, "--cert", access.cert_file);
  AddFlag(&words, "--key", access.key_file);
  AddFlag(&words, "--user", access.user);
  if (access.password_file.empty()) return ShellCommand(words);
  return fmt::format("ETCDCTL_PASSWORD=\"$(cat {})\" {}", text::ShellQuote(access.password_file),
                     ShellCommand(words));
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

std::vector<RunbookStep> MakeRunbook(const RecoveryPlan& plan, const Access& access) {
  return RunbookWriter(plan, access).Write();
}

std::string RunbookText(const RecoveryPlan& plan, const std::vector<RunbookStep>& steps) {
  std::string out;
  const auto comment = [&](const std::string& line) { out += "# " + text::Escape(line) + "\n"; };
  const Agreement& agreed = plan.agreement;
  comment(fmt::format("{} of {} to revision {} (written by {}).",
                      plan.rollback ? "Rollback" : "Recovery", agreed.cluster, agreed.revision,
                      base::Rfc3339(plan.seen, 0)));
  if (plan.rollback)
    comment("The cluster is healthy: what it writes until step 1 is lost as well.");
  comment(fmt::format("Lost: {}.", plan.loss.Text()));
  comment(fmt::format("Users and roles are those of the snapshot of {}; leases restart their TTL.",
                      base::Rfc3339(plan.snapshot_time, 0)));
  comment(fmt::format("The revision is bumped to {} and marked compacted, so clients relist.",
                      agreed.bump_to));
  comment("Run the commands as root. Finish each step on all hosts before you begin the next.");

  for (size_t i = 0; i < steps.size(); ++i) {
    out += "\n";
    comment(fmt::format("{}. {}", i + 1, steps[i].title));
    for (const HostCommands& host : steps[i].hosts) {
      out +=
          fmt::format("## on {}\n", host.member.empty() ? "this host" : text::Escape(host.member));
      for (const std::string& note : host.notes) comment(note);
      for (const std::string& command : host.commands) out += command + "\n";
    }
  }

  out += "\n";
  comment("New addresses go into the keeper's `endpoints`. Its next snapshot begins a timeline.");
  comment("Until then `status` reports a diverged history; `engram-keeper backup` ends that.");
  comment("If the keeper's host was lost too, run `engram-keeper init --trusted-signer` first.");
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

}  // namespace restore
