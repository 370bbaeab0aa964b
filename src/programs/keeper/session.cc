// What every command does before and after its operation.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <limits>
#include <memory>
#include <optional>

#include "base/status.h"
#include "catalog/recordings.h"
#include "commands.h"
#include "config/keys.h"
#include "ops/host.h"
#include "ops/kit_audit.h"
#include "repository/audit.h"
#include "repository/kit_folder.h"
#include "source.h"
#include "text/escape.h"

namespace keeper {
namespace {

// ENGRAM_KEEPER_DATA_DIR for --data-dir.
std::string EnvironmentName(std::string_view flag) {
  std::string name = "ENGRAM_KEEPER_";
  for (const char c : flag) {
    name += c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  }
  return name;
}

// Null if it is not set. For a Service named engram-keeper, Kubernetes sets
// ENGRAM_KEEPER_PORT=tcp://10.96.0.7:9380 in every pod of its namespace: that is no flag.
const char* FlagVariable(const std::string& name) {
  const char* value = std::getenv(name.c_str());
  if (value == nullptr || !name.ends_with("_PORT")) return value;
  return std::string_view(value).find("://") == std::string_view::npos ? value : nullptr;
}

absl::Status TakeEnvironment(engramctl::FlagSet& flags) {
  for (const FlagSpec* spec : flags.specs()) {
    if (flags.Changed(spec->name)) continue;
    const std::string name = EnvironmentName(spec->name);
    const char* value = FlagVariable(name);
    if (value == nullptr) continue;
    if (config::HoldsPrivateKey(value)) {
      return absl::InvalidArgumentError(name + " is a private key: give the path of its file");
    }
    const absl::Status set = flags.SetFromEnvironment(spec->name, value);
    if (!set.ok()) return base::Annotate(set, name);
  }
  return absl::OkStatus();
}

std::string NamesOf(const config::Config& config) {
  std::string names;
  for (const config::Cluster& cluster : config.clusters) {
    names += (names.empty() ? "" : ", ") + cluster.name;
  }
  return names;
}

int FailUsage(const Invocation& invocation) {
  const std::string_view words = invocation.command->usage;
  return Fail(kUsage,
              fmt::format("usage: {}{}{}", invocation.path, words.empty() ? "" : " ", words));
}

// An unquoted time of several words ends here too.
int FailNoCluster(const Session& session) {
  return Fail(
      kUsage,
      fmt::format("no cluster `{}`; known clusters: {} (quote an argument that contains spaces)",
                  session.words.front(), NamesOf(session.config)));
}

// The running command with another restore point. Empty if its flags cannot select one.
std::function<std::string(const catalog::GoodPoint&)> CommandForPoint(
    const Invocation& invocation) {
  const engramctl::FlagSet& flags = *invocation.flags;
  const std::string name = flags.Find("to") != nullptr ? "to" : "at";
  if (flags.Find(name) == nullptr || flags.Find(kTimelineFlag.name) == nullptr) return nullptr;
  return [&arguments = invocation.arguments, flag = "--" + name](const catalog::GoodPoint& point) {
    const auto dashes = std::find(arguments.begin(), arguments.end(), "--");
    std::string command = "engram-keeper";
    for (auto word = arguments.begin(); word != dashes; ++word) {
      if ((*word == flag || *word == "--timeline") && word + 1 != dashes) {
        ++word;
      } else if (!word->starts_with(flag + "=") && !word->starts_with("--timeline=")) {
        command += " " + text::ShellQuote(*word);
      }
    }
    command += fmt::format(" --timeline {} {} {}", point.timeline.Name(), flag,
                           catalog::RevisionText(point.revision, point.state));
    for (auto word = dashes; word != arguments.end(); ++word)
      command += " " + text::ShellQuote(*word);
    return command;
  };
}

// The command that runs, once it is in the audit log.
struct Audited {
  repository::Environment env;
  config::Config config;
  std::string command;
  repository::Restored restored;
  std::unique_ptr<ops::KitAudit> of_kit;  // null with a configuration file
};
std::optional<Audited>& CurrentCommand() {
  static std::optional<Audited> current;
  return current;
}

// Commands that show which backups there are, and nothing of their content.
bool IsUnaudited(std::string_view path) {
  for (const std::string_view name : {"list", "describe", "windows", "status", "check", "audit",
                                      "report", "keys list", "drill history", "chart backups"}) {
    if (path == fmt::format("engram-keeper {}", name)) return true;
  }
  return false;
}

// The one that the command names, or all if it has no words: a key's name is not for the others.
std::vector<std::string> AuditedClusters(const Invocation& invocation, const Session& session) {
  std::vector<std::string> names;
  const bool is_about_all = session.config.clusters.size() == 1 || session.words.empty() ||
                            (invocation.command->name == "move" && session.words.size() == 1);
  for (const config::Cluster& cluster : session.config.clusters) {
    if (is_about_all || cluster.name == repository::OwnerOfBackups(session.words.front()))
      names.push_back(cluster.name);
  }
  return names;
}

absl::Status WriteAudit(const Audited& audited, const std::string& outcome) {
  RETURN_IF_ERROR(
      repository::Audit(audited.env, audited.config, audited.command, outcome, audited.restored));
  return audited.of_kit != nullptr ? audited.of_kit->Store() : absl::OkStatus();
}

// With the flags that the environment has set. A text from there may be a secret, so only those
// that select what is read or restored come with it.
std::string AuditedCommand(const Invocation& invocation) {
  constexpr std::string_view kShown[] = {
      "at",      "to",        "since",  "until", "timeline", "release", "selector",
      "exclude", "namespace", "prefix", "show",  "data-dir", "context", "into-namespace"};
  std::string command;
  for (const std::string& word : invocation.arguments)
    command += (command.empty() ? "" : " ") + word;
  for (const FlagSpec* spec : invocation.flags->specs()) {
    const std::string name = EnvironmentName(spec->name);
    const char* value = invocation.flags->Changed(spec->name) ? nullptr : FlagVariable(name);
    if (value == nullptr) continue;
    const bool is_text = spec->type == FlagType::kString || spec->type == FlagType::kStringList;
    const bool shown = !is_text || std::ranges::count(kShown, spec->name) > 0;
    command += fmt::format(" --{}={}", spec->name, shown ? value : "$" + name);
  }
  return command;
}

bool HasSwitch(const Session& session, std::string_view flag) {
  return session.flags().Find(flag) != nullptr && session.flags().Bool(flag);
}

// Whether the command sets out to restore. Its first entry says so, since it may have no last one.
// `recover` leaves records of its own.
bool IsRestoring(const Invocation& invocation, const Session& session) {
  const std::string_view name = invocation.command->name;
  return name == "restore" || name == "apply" || (name == "undelete" && HasSwitch(session, "yes"));
}

absl::Status BeginAudited(const Invocation& invocation, const Session& session) {
  Audited audited{session.env, session.config, AuditedCommand(invocation), {}, nullptr};
  if (const auto clusters = AuditedClusters(invocation, session);
      IsRestoring(invocation, session) && !clusters.empty()) {
    audited.restored = {.cluster = clusters.front(),
                        .action = std::string(invocation.command->name)};
  }
  if (HasNoConfigFile(invocation)) {
    const bool rehearses = HasSwitch(session, "rehearsal");
    if (session.config.kit_file.empty() || rehearses || session.flags().Bool("include-deleted"))
      return absl::OkStatus();
    ASSIGN_OR_RETURN(audited.of_kit, ops::KitAudit::Open(session.env, session.config,
                                                         AuditedClusters(invocation, session)));
    audited.config = audited.of_kit->log();
  }
  RETURN_IF_ERROR(WriteAudit(audited, ""));
  CurrentCommand().emplace(std::move(audited));
  return absl::OkStatus();
}

void AuditBegin(const Invocation& invocation, const Session& session) {
  if (IsUnaudited(invocation.path)) return;
  // A restore on a bare host must not fail for want of a place for this.
  const absl::Status begun = BeginAudited(invocation, session);
  if (!begun.ok()) Warn(fmt::format("no audit entry: {}", base::Message(begun)));
}

}  // namespace

void AuditRestored(std::string what) {
  if (CurrentCommand().has_value()) CurrentCommand()->restored.what = std::move(what);
}

absl::Status AuditAlsoIn(const config::StoreLocation& store) {
  if (!CurrentCommand().has_value() || CurrentCommand()->of_kit == nullptr) return absl::OkStatus();
  return CurrentCommand()->of_kit->StoreAlsoIn(store);
}

void AuditEnd(int code) {
  const std::optional<Audited> current = std::exchange(CurrentCommand(), std::nullopt);
  if (!current.has_value()) return;
  const absl::Status written = WriteAudit(*current, repository::OutcomeOf(code));
  if (!written.ok()) Warn(fmt::format("no audit entry: {}", base::Message(written)));
}

int64_t BumpTo(const engramctl::FlagSet& flags) {
  // restore::Run rejects the largest value as well.
  return static_cast<int64_t>(
      std::min<uint64_t>(flags.Uint("bump-to"), std::numeric_limits<int64_t>::max()));
}

bool Given(const engramctl::FlagSet& flags, std::string_view flag) {
  return flags.Changed(flag) || FlagVariable(EnvironmentName(flag)) != nullptr;
}

std::vector<std::string> AllValues(const Invocation& invocation, std::string_view flag) {
  const std::string bare = fmt::format("--{}", flag);
  const auto end = std::ranges::find(invocation.arguments, "--");
  std::vector<std::string> values;
  for (auto word = invocation.arguments.begin(); word != end; ++word) {
    if (*word == bare && word + 1 != end) {
      values.push_back(*++word);
    } else if (word->starts_with(bare + "=")) {
      values.push_back(word->substr(bare.size() + 1));
    }
  }
  if (values.empty()) values.push_back(invocation.flags->String(flag));  // of the environment
  std::vector<std::string> distinct;
  for (const std::string& value : values) {
    if (!value.empty() && std::ranges::count(distinct, value) == 0) distinct.push_back(value);
  }
  return distinct;
}

int Begin(const Invocation& invocation, Session* session, size_t words_max) {
  session->invocation = &invocation;
  const absl::Status taken = TakeEnvironment(*invocation.flags);
  if (!taken.ok()) return Fail(kUsage, base::Message(taken));
  const std::string& output = invocation.flags->String("output");
  if (output == "json") {
    session->output = Output::kJson;
  } else if (output == "yaml") {
    session->output = Output::kYaml;
  } else if (output != "table") {
    return Fail(kUsage, fmt::format("--output {}: use table, json or yaml", output));
  }
  session->terminal = isatty(STDOUT_FILENO) == 1 && session->output == Output::kTable;
  session->words = invocation.words;
  return session->words.size() > words_max ? FailUsage(invocation) : kOk;
}

int Open(const Invocation& invocation, Session* session, size_t words_max) {
  const int begun = Begin(invocation, session, words_max);
  if (begun != kOk) return begun;
  const absl::Status loaded = LoadSource(invocation, session);
  if (!loaded.ok()) return Fail(loaded);
  ops::PrepareStateDir(session->env, session->config);
  AuditBegin(invocation, *session);
  return kOk;
}

int OpenForCluster(const Invocation& invocation, Session* session, size_t words,
                   size_t optional_words) {
  const size_t words_max = words + optional_words;
  const int opened = Open(invocation, session, words_max + 1);
  if (opened != kOk) return opened;
  if (!session->words.empty()) {
    session->cluster = session->config.FindCluster(session->words.front());
    if (session->cluster != nullptr) {
      session->words.erase(session->words.begin());
    } else if (session->words.size() > words_max) {
      return FailNoCluster(*session);
    }
  }
  if (session->cluster == nullptr && session->config.clusters.size() == 1) {
    session->cluster = &session->config.clusters.front();
  }
  if (session->cluster == nullptr) {
    return Fail(kUsage, fmt::format("name one of the clusters: {}", NamesOf(session->config)));
  }
  if (CurrentCommand().has_value()) CurrentCommand()->restored.cluster = session->cluster->name;
  return session->words.size() >= words ? kOk : FailUsage(invocation);
}

int OpenForClusters(const Invocation& invocation, Session* session,
                    std::vector<const config::Cluster*>* clusters) {
  const int opened = Open(invocation, session, 1);
  if (opened != kOk) return opened;
  for (const config::Cluster& cluster : session->config.clusters) {
    if (session->words.empty() || cluster.name == session->words[0]) clusters->push_back(&cluster);
  }
  return clusters->empty() ? FailNoCluster(*session) : kOk;
}

ops::Context Session::context() const {
  return {.env = env,
          .config = config,
          .cluster = *cluster,
          .messages = messages,
          .trust_any_signer =
              flags().Find(kTrustAnySigner.name) != nullptr && flags().Bool(kTrustAnySigner.name),
          .source_flags = SourceFlags(*invocation),
          .kit = KitPath(*invocation),
          .command_for_point = CommandForPoint(*invocation)};
}

ops::PointRequest PointOfFlags(const engramctl::FlagSet& flags, std::string_view name) {
  ops::Unproven unproven = ops::Unproven::kRefuse;
  if (flags.Find("unproven") != nullptr)
    unproven = flags.Bool("unproven") ? ops::Unproven::kUse : ops::Unproven::kOffer;
  return {.at = flags.String(name),
          .timeline = flags.String(kTimelineFlag.name),
          .flag = fmt::format("--{}", name),
          .unproven = unproven};
}

int RunGroup(const Invocation& invocation) {
  if (!invocation.words.empty()) {
    return Fail(kUsage, fmt::format("unknown command `{0} {1}`; `{0} --help` lists the commands",
                                    invocation.path, invocation.words.front()));
  }
  Emit(engramctl::HelpText(*invocation.root, *invocation.command, invocation.path));
  return kOk;
}

}  // namespace keeper
