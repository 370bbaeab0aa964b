#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <limits>
#include <set>
#include <thread>

#include "base/status.h"
#include "base/time_text.h"
#include "commands.h"
#include "host.h"
#include "repository/audit.h"
#include "repository/fetch.h"
#include "repository/heal.h"
#include "repository/notes.h"
#include "restore/restore.h"
#include "source.h"
#include "text/escape.h"
#include "text/times.h"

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

absl::Status TakeEnvironment(engramctl::FlagSet& flags) {
  for (const FlagSpec* spec : flags.specs()) {
    if (flags.Changed(spec->name)) continue;
    const std::string name = EnvironmentName(spec->name);
    const char* value = std::getenv(name.c_str());
    if (value == nullptr) continue;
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

// The first word should be one's name. A moment of several words that lacks its quotes ends here,
// too.
int FailNoCluster(const Session& session) {
  return Fail(kUsage, fmt::format("there is no cluster `{}`; there is {} (what holds blanks needs "
                                  "quotes)",
                                  session.words.front(), NamesOf(session.config)));
}

constexpr base::Duration kPollEvery = std::chrono::milliseconds(100);

// The command that runs, once it is in the audit log.
struct Audited {
  repository::Environment env;
  config::Config config;
  std::string command;
};
std::optional<Audited>& CurrentCommand() {
  static std::optional<Audited> current;
  return current;
}

// Commands that show what is known of backups, and nothing of what is in them.
bool OnlyLooks(std::string_view path) {
  for (const std::string_view name :
       {"list", "describe", "windows", "status", "check", "audit", "keys list", "drill history"}) {
    if (path == fmt::format("engram-keeper {}", name)) return true;
  }
  return false;
}

std::string_view PathOf(const Session& session) {
  return session.invocation == nullptr ? std::string_view() : session.invocation->path;
}

// Whether recorded damage is looked at again before the command acts on it. `verify` and `copy` do
// that themselves, and record the result.
bool NeedsIntactObjects(const Session& session) {
  const std::string_view path = PathOf(session);
  return !OnlyLooks(path) && path != "engram-keeper verify" && path != "engram-keeper copy";
}

void AuditBegin(const Invocation& invocation, const Session& session) {
  if (OnlyLooks(invocation.path) || HasNoConfigFile(invocation)) return;
  std::string command;
  for (const std::string& word : invocation.arguments) {
    command += (command.empty() ? "" : " ") + word;
  }
  const absl::Status written = repository::Audit(session.env, session.config, command, "");
  // A restore on a bare host must not fail for want of a place for this.
  if (!written.ok()) return Warn(fmt::format("no audit entry: {}", base::Message(written)));
  CurrentCommand().emplace(Audited{session.env, session.config, std::move(command)});
}

}  // namespace

void AuditEnd(int code) {
  const std::optional<Audited>& current = CurrentCommand();
  if (!current.has_value()) return;
  const absl::Status written = repository::Audit(current->env, current->config, current->command,
                                                 fmt::format("exit status {}", code));
  if (!written.ok()) Warn(fmt::format("no audit entry: {}", base::Message(written)));
}

int64_t BumpTo(const engramctl::FlagSet& flags) {
  // What no revision can be is too large for restore::Run as well.
  return static_cast<int64_t>(
      std::min<uint64_t>(flags.Uint("bump-to"), std::numeric_limits<int64_t>::max()));
}

bool Given(const engramctl::FlagSet& flags, std::string_view flag) {
  return flags.Changed(flag) || std::getenv(EnvironmentName(flag).c_str()) != nullptr;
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
    return Fail(kUsage, fmt::format("--output {}: take table, json or yaml", output));
  }
  session->terminal = isatty(STDOUT_FILENO) == 1 && session->output == Output::kTable;
  session->words = invocation.words;
  return session->words.size() > words_max ? FailUsage(invocation) : kOk;
}

int Open(const Invocation& invocation, Session* session, size_t words_max) {
  const int begun = Begin(invocation, session, words_max);
  if (begun != kOk) return begun;
  const int loaded = LoadSource(invocation, session);
  if (loaded != kOk) return loaded;
  PrepareStateDir(*session);
  AuditBegin(invocation, *session);
  return kOk;
}

int OpenForCluster(const Invocation& invocation, Session* session, size_t words) {
  const int opened = Open(invocation, session, words + 1);
  if (opened != kOk) return opened;
  if (!session->words.empty()) {
    session->cluster = session->config.FindCluster(session->words.front());
    if (session->cluster != nullptr) {
      session->words.erase(session->words.begin());
    } else if (session->words.size() > words) {
      return FailNoCluster(*session);
    }
  }
  if (session->cluster == nullptr && session->config.clusters.size() == 1) {
    session->cluster = &session->config.clusters.front();
  }
  if (session->cluster == nullptr) {
    return Fail(kUsage, fmt::format("which cluster? There are {}", NamesOf(session->config)));
  }
  return session->words.size() == words ? kOk : FailUsage(invocation);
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

int LoadKnown(const Session& session, bool trust_any_signer, Known* known) {
  trust_any_signer = trust_any_signer || TrustsAnySigner(*session.invocation);
  known->stores = repository::OpenStores(session.env, session.config, *session.cluster);
  auto readable = repository::Readable(known->stores);
  if (!readable.ok()) return Fail(readable.status());
  known->readable = *std::move(readable);
  auto keys = repository::LoadReaderKeys(session.env, session.config);
  if (!keys.ok()) return Fail(kKey, base::Message(keys.status()));
  known->keys = *std::move(keys);
  if (known->keys.trusted.empty() && !trust_any_signer) {
    return Fail(kKey,
                "no key is known by which the logs could be checked: give signing_key_file or "
                "trusted_signers (--trusted-signer), or, where both are lost, --trust-any-signer");
  }
  known->trust_any_signer = trust_any_signer;
  auto catalog = LoadAgain(session, *known);
  if (!catalog.ok()) return Fail(catalog.status());
  known->catalog = *std::move(catalog);
  NoteImports(session, known);
  // That costs requests, so only where it is asked for or would explain an empty store.
  if (known->catalog.logs == 0 || session.invocation->command->name == "verify") {
    FindHiddenLogs(session, known);
  }
  if (NeedsIntactObjects(session)) {
    repository::RecheckDamage(session.env.clock, known->readable, &known->catalog.inventory);
  }
  for (const std::string& warning : known->catalog.warnings) Warn(warning);
  for (const repository::OpenedStore& store : known->stores) {
    if (store.store == nullptr) {
      Warn(fmt::format("store {}: {}", store.name, base::Message(store.status)));
    }
  }
  for (const auto& [store, why] : known->catalog.unreadable) {
    Warn(fmt::format("store {}: {}", store, base::Message(why)));
  }
  for (const std::string& finding : known->catalog.findings) Warn(finding);
  return kOk;
}

absl::StatusOr<ledger::Catalog> LoadAgain(const Session& session, const Known& known) {
  return ledger::LoadCatalog(
      session.env.clock, known.readable, session.cluster->name,
      {.trusted = known.keys.trusted,
       .trust_any_signer = known.trust_any_signer,
       .mark_missing = OnlyLooks(PathOf(session)) || PathOf(session) == "engram-keeper prune",
       .files = &session.env.files,
       .logs_dir = repository::LogsDir(session.config)});
}

repository::Fetcher FetcherOf(const Session& session, const Known& known) {
  return repository::Fetcher(
      session.env.clock, known.readable, known.keys.identities,
      [&session, &known] { return LoadAgain(session, known); },
      [](const std::string& line) { Warn(line); });
}

int OpenKnown(const Invocation& invocation, Session* session, Known* known, size_t words) {
  const int opened = OpenForCluster(invocation, session, words);
  if (opened != kOk) return opened;
  return LoadKnown(*session, TrustsAnySigner(invocation), known);
}

agent::StateFile RememberedBy(const Session& session, const config::Cluster& cluster) {
  const auto state =
      agent::LoadState(session.env.files, agent::StatePath(session.config.state_dir, cluster.name));
  return state.ok() ? *state : agent::StateFile();
}

absl::StatusOr<catalog::Target> ParseTarget(const std::string& text, base::Duration now) {
  if (text == "latest") return catalog::Target(catalog::Latest{});
  ASSIGN_OR_RETURN(const std::optional<int64_t> revision, text::ParseRevision(text));
  if (revision.has_value()) return catalog::Target(*revision);
  ASSIGN_OR_RETURN(const base::Duration moment, ParseMoment(text, now));
  return catalog::Target(catalog::Time(moment));
}

restore::Plan PlanFor(const Session& session, const Known& known,
                      const catalog::RestorePoint& point) {
  return restore::MakePlan(known.catalog.inventory, point, session.cluster->lease_ttl_default,
                           session.env.clock.Wall());
}

const catalog::Object* FindBundle(const catalog::Inventory& inventory, const std::string& name) {
  const catalog::Object* found = nullptr;
  for (const catalog::Object& o : inventory.objects) {
    if (o.kind != catalog::Kind::kBundle || !o.Available()) continue;
    const bool meant =
        name.empty() ? found == nullptr || found->last_seen.to <= o.last_seen.to : o.name == name;
    if (meant) found = &o;
  }
  return found;
}

absl::Status WaitListed(const Session& session, const std::string& name, base::Duration timeout) {
  const base::Duration end = session.env.clock.Monotonic() + timeout;
  while (true) {
    std::set<std::string> missing(session.cluster->stores.begin(), session.cluster->stores.end());
    const auto opened = repository::OpenStores(session.env, session.config, *session.cluster);
    ASSIGN_OR_RETURN(const auto readable, repository::Readable(opened));
    ASSIGN_OR_RETURN(const auto keys, repository::LoadReaderKeys(session.env, session.config));
    ASSIGN_OR_RETURN(const ledger::Catalog known,
                     ledger::LoadCatalog(session.env.clock, readable, session.cluster->name,
                                         {.trusted = keys.trusted}));
    for (const catalog::Object& object : known.inventory.objects) {
      if (object.name != name) continue;
      for (const std::string& store : object.stores) missing.erase(store);
    }
    if (missing.empty()) return absl::OkStatus();
    if (session.env.clock.Monotonic() > end) {
      return base::MakeStatus(absl::StatusCode::kDeadlineExceeded, "not stored yet in {}",
                              fmt::join(missing, ", "));
    }
    std::this_thread::sleep_for(kPollEvery);
  }
}

const catalog::Object* FindObject(const catalog::Inventory& inventory, const std::string& point) {
  const catalog::Object* found = nullptr;
  for (const catalog::Object& o : inventory.objects) {
    const bool meant = o.name == point || o.FirstName() == point ||
                       (point.size() >= 8 && o.name.ends_with(point)) ||
                       (o.kind == catalog::Kind::kFull && std::to_string(o.last_revision) == point);
    if (meant && (found == nullptr || found->pruned || !o.pruned)) found = &o;
  }
  return found;
}

int RunGroup(const Invocation& invocation) {
  if (!invocation.words.empty()) {
    return Fail(kUsage, fmt::format("there is no command `{0} {1}`; `{0} --help` lists them",
                                    invocation.path, invocation.words.front()));
  }
  Emit(engramctl::HelpText(*invocation.root, *invocation.command, invocation.path));
  return kOk;
}

int Fail(int code, std::string_view text) {
  fmt::print(stderr, "engram-keeper: {}\n", text::EscapeLines(text));
  return code;
}

int Fail(const absl::Status& status) {
  int code = kUsage;
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kAborted:
    case absl::StatusCode::kUnauthenticated:
      code = kUnreachable;
      break;
    case absl::StatusCode::kDataLoss:
      code = kDamaged;
      break;
    case absl::StatusCode::kPermissionDenied:
      code = kKey;
      break;
    default:
      break;
  }
  return Fail(code, base::Message(status));
}

int FailRestore(const absl::Status& status) {
  if (absl::IsAlreadyExists(status)) return Fail(kUnsafe, base::Message(status));
  if (restore::IsUnproven(status)) return Fail(kUnproven, base::Message(status));
  return Fail(status);
}

void Warn(std::string_view text) { fmt::print(stderr, "warning: {}\n", text::EscapeLines(text)); }
void Emit(std::string_view text) {
  // Whether all of it arrived, main asks in the end.
  std::fwrite(text.data(), 1, text.size(), stdout);
}

Progress::Progress(const Session& session, std::string label)
    : shown_(session.terminal && isatty(STDERR_FILENO) == 1), label_(std::move(label)) {}

Progress::~Progress() {
  if (shown_ && last_percent_ >= 0) fmt::print(stderr, "\r\033[K");
}

void Progress::At(uint64_t done, uint64_t total) {
  if (!shown_ || total == 0) return;
  const int percent = static_cast<int>(std::min(done, total) * 100 / total);
  if (percent == last_percent_) return;
  last_percent_ = percent;
  std::string bar;
  for (int i = 0; i < 32; ++i) bar += i * 100 < percent * 32 ? "█" : "░";
  fmt::print(stderr, "\r{:<10} {}  {} {:3}%", label_, SizeText(total), bar, percent);
}

}  // namespace keeper
