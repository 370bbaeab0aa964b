// The commands of engram-keeper and what they share. A command turns flags into a request, calls
// one function of `ops`, and prints the result. Main thread only.
#pragma once

#include <cstdint>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/progress.h"
#include "command.h"
#include "config/config.h"
#include "config/kit.h"
#include "flags.h"
#include "ops/context.h"
#include "ops/error.h"
#include "ops/point.h"
#include "repository/setup.h"
#include "repository/shared_files.h"
#include "text/format.h"
#include "text/table.h"

namespace keeper {

using engramctl::Command;
using engramctl::FlagSpec;
using engramctl::FlagType;
using engramctl::Invocation;
using enum ops::Exit;
using text::Counted;
using text::CountText;
using text::SizeText;
using text::SpanText;
using text::Table;
using text::TimeText;

// Flags that several commands have.
inline constexpr FlagSpec kTrustAnySigner = {
    .name = "trust-any-signer",
    .type = FlagType::kBool,
    .help = "trust the signing key embedded in each log (insecure)"};
inline constexpr FlagSpec kTimelineFlag = {
    .name = "timeline", .help = "use an earlier timeline, by its name in `windows`"};
inline constexpr std::string_view kPointHelp =
    "latest, a revision, or a time (RFC 3339, \"2026-08-10 02:14\", 02:14, \"10m ago\")";

enum class Output { kTable, kJson, kYaml };

// Prints "warning: ..." or "note: ..." on stderr.
void PrintMessage(const ops::Message& message);

// What most commands begin with.
struct Session {
  const Invocation* invocation = nullptr;  // set by Open
  config::Config config;
  std::vector<std::string> config_warnings;
  const config::Cluster* cluster = nullptr;  // set by OpenForCluster
  std::vector<std::string> words;            // without the cluster's name
  Output output = Output::kTable;
  bool terminal = false;  // whether tables go to a terminal
  repository::Environment env{repository::SharedFiles(), base::SystemClock(), base::SystemRandom()};
  mutable ops::Messages messages{PrintMessage};

  const engramctl::FlagSet& flags() const { return *invocation->flags; }
  // For `cluster`, which must be set. The session outlives it.
  ops::Context context() const;
};

// The Open functions return 0, or an exit status after printing the error.
//
// Loads the configuration. Surplus words are an error: if ignored, a mistyped cluster name would
// select the only cluster.
int Open(const Invocation& invocation, Session* session, size_t words_max = 0);
// Also selects the cluster: the first word if it names one, else the only one. `words` words must
// remain, and up to `optional_words` more.
int OpenForCluster(const Invocation& invocation, Session* session, size_t words = 0,
                   size_t optional_words = 0);
// For a command that covers every cluster unless one is named.
int OpenForClusters(const Invocation& invocation, Session* session,
                    std::vector<const config::Cluster*>* clusters);

// Whether a flag was given, on the command line or by its environment variable.
bool Given(const engramctl::FlagSet& flags, std::string_view flag);
// Every value of a string flag that may be repeated. Unlike a list flag, it is not split at commas.
std::vector<std::string> AllValues(const Invocation& invocation, std::string_view flag);
// The value of --bump-to; 0: not given.
int64_t BumpTo(const engramctl::FlagSet& flags);
// The point that the flag `name` ("to", "at") and --timeline select.
ops::PointRequest PointOfFlags(const engramctl::FlagSet& flags, std::string_view name);

// Says what the command has restored, for AuditEnd: "revision 7 of timeline T".
void AuditRestored(std::string what);
// Brings the audit log of a kit also to this store, at AuditEnd.
absl::Status AuditAlsoIn(const config::StoreLocation& store);
// Records the exit status in the audit log, if Open recorded the command.
void AuditEnd(int code);
// For a command that has written to the stores: if it succeeded, ends its audit entry and copies
// the audit log to them. Returns `code`.
int EndAndCopyAudit(const Session& session, int code);

// For a command that only has subcommands: prints help, or rejects an unknown one.
int RunGroup(const Invocation& invocation);

// Prints "engram-keeper: <text>" on stderr and returns the code. Like Warn, Inform and Print it
// escapes control characters except line feeds; pass keys and notes through text::Escape.
int Fail(int code, std::string_view text);
// The same with ops::ExitOf(status). OK prints nothing and returns 0.
int Fail(const absl::Status& status);
void Warn(std::string_view text);
void Inform(std::string_view message);
// Writes to stdout as it is.
void Emit(std::string_view text);

// Prints the JSON, the same as YAML, or `table`, as --output says. Returns 0.
int Print(const Session& session, const nlohmann::json& json,
          const std::function<std::string()>& table);

// A step that `ops` reports through a callback.
class Progress {
 public:
  Progress(const Session& /*session*/, std::string_view label) : step_(std::in_place, label) {}
  // Must not outlive this object, nor be called after Clear.
  ops::OnProgress Callback() {
    return [this](uint64_t done, uint64_t total) { step_->At(done, total); };
  }
  void Clear() { step_.reset(); }

 private:
  std::optional<base::Progress> step_;
};

Command InitCommand();
Command RunCommand();
Command BackupCommand();
Command ListCommand();
Command DescribeCommand();
Command WindowsCommand();
Command StatusCommand();
Command ReportCommand();
Command RetireCommand();
Command AcceptCommand();
Command VerifyCommand();
Command CheckCommand();
Command RestoreCommand();
Command DrillCommand();
Command BundleCommand();
Command RecoverCommand();
Command SwitchCommand();
Command PlanCommand();
Command ApplyCommand();
Command SandboxCommand();
Command CopyCommand();
Command RepairCommand();
Command ImportCommand();
Command AuditCommand();
Command KeysCommand();
Command KeepCommand();
Command AnnotateCommand();
Command PruneCommand();
Command ChangesCommand();
Command UiCommand();
Command HistoryCommand();
Command GetCommand();
Command DiffCommand();
Command ExportCommand();
Command UndeleteCommand();

}  // namespace keeper
