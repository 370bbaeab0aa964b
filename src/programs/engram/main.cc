// The server: command line, environment, configuration file, signals and exit codes. Everything
// else is in serve.h.

#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "base/files.h"
#include "base/free_memory.h"
#include "base/input_file.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/standard_streams.h"
#include "base/status.h"
#include "bolt/damage.h"
#include "build_info/build_info.h"
#include "flags.h"
#include "gateway/gateway_command.h"
#include "host.h"
#include "member/lost_log.h"
#include "serve.h"
#include "yaml_document.h"

extern char** environ;

namespace engram {
namespace {

constexpr int kExitFailure = 1;
#if defined(__aarch64__)
constexpr char kArchitecture[] = "arm64";
#else
constexpr char kArchitecture[] = "amd64";
#endif

std::string VersionText(const std::string& program) {
  // Scripts read the first line under etcd's name; under our own the first line is ours.
  std::string etcd = fmt::format(
      "etcd Version: {}\nGit SHA: {}\nGo Version: none (Engram {})\nGo OS/Arch: linux/{}\n",
      kEtcdVersion, build_info::Commit(), ENGRAM_VERSION, kArchitecture);
  if (program == "etcd") return etcd;
  return fmt::format("engram Version: {}\n", ENGRAM_VERSION) + etcd;
}

const char* ReasonToExit(const absl::Status& status) {
  if (absl::IsUnimplemented(status))
    return "exiting: the cluster uses a feature that this release does not support";
  if (member::IsLostLog(status)) {
    return "exiting: this member has lost part of its log; replace the member: remove it and add "
           "it again with an empty data directory";
  }
  if (bolt::IsDamage(status)) return "exiting: the db file is damaged";
  return "exiting after a storage error";
}

// Ends the process at once: nothing may be acknowledged after a failed write or sync.
void Die(const absl::Status& status) {
  base::Log(base::LogLevel::kFatal, "", "engram/main.cc:1", ReasonToExit(status),
            {{"error", status}});
  ::_exit(kExitFailure);
}

int Fail(const absl::Status& status) {
  if (status.message().empty()) return kExitFailure;
  base::Log(base::LogLevel::kFatal, "", "engram/main.cc:1", "discovery failed",
            {{"error", status}});
  return kExitFailure;
}

absl::Status ConfigureLogging(const Config& config) {
  base::LogConfig log;
  base::ParseLogLevel(config.log_level, &log.level);
  log.console = config.log_format == "console";
  log.outputs = config.log_outputs;
  if (config.enable_log_rotation) {
    ASSIGN_OR_RETURN(const LogRotation rotation, ParseLogRotation(config.log_rotation_json));
    log.rotate_bytes = rotation.megabytes << 20;
    log.rotate_backups_max = rotation.backups;
    log.rotate_age_days_max = rotation.days;
  }
  RETURN_IF_ERROR(base::ConfigureLog(log));
  base::QueueLogOutputs();
  return absl::OkStatus();
}

// Touching a page of a mapped file that has been cut short or cannot be read raises SIGBUS: say so
// and end, rather than dump core.
void ExitOnBusError(const std::string& data_dir) {
  static const std::string& text = *new std::string(fmt::format(
      "a page of the db file {} cannot be read: it was truncated, or the disk is failing. If the "
      "other members have a quorum, replace this member; otherwise restore a backup\n",
      base::JoinPath(data_dir, "member/snap/db")));
  struct sigaction bus {};
  bus.sa_handler = [](int) {
    base::WriteLastWords(text);
    ::_exit(kExitFailure);
  };
  ::sigaction(SIGBUS, &bus, nullptr);
}

int Run(const std::vector<std::string>& args, const std::string& program) {
  if (!args.empty() && args[0] == "gateway") return RunGateway(std::span(args).subspan(1), program);
  Config config;
  if (const ParseOutcome outcome = ParseArguments(args, program, &config); outcome.exit_code >= 0) {
    std::fputs(outcome.out.c_str(), stdout);
    std::fputs(outcome.err.c_str(), stderr);
    return outcome.exit_code;
  }
  const auto refuse = [](const absl::Status& status) {
    base::Log(base::LogLevel::kWarn, "", "engram/main.cc:1", "failed to verify flags",
              {{"error", status}});
    return kExitFailure;
  };
  if (const absl::Status words = CheckStrayWords(config); !words.ok()) return refuse(words);
  if (config.version) {
    std::fputs(VersionText(program).c_str(), stdout);
    return 0;
  }
  std::vector<std::string> environment;
  for (char** entry = environ; *entry != nullptr; ++entry) environment.emplace_back(*entry);
  std::string config_file = config.config_file;
  if (const char* path = std::getenv("ETCD_CONFIG_FILE"); config_file.empty() && path != nullptr)
    config_file = path;
  if (!config_file.empty()) {
    auto text = base::ReadInputFile(config_file, kYamlBytesMax);
    if (!text.ok()) return refuse(text.status());
    const absl::Status loaded = LoadConfigFile(*text, &config);
    if (kPrintedError.IsOn(loaded)) {
      std::fprintf(stderr, "%s\n", std::string(base::Message(loaded)).c_str());
      return kExitFailure;
    }
    if (!loaded.ok()) return refuse(loaded);
    // A unit or a pod may set these two. They apply unless the file has their keys.
    std::erase_if(environment, [](const std::string& entry) {
      return !entry.starts_with("ETCD_ENGRAM_AUTOPILOT=") &&
             !entry.starts_with("ETCD_ENGRAM_CLUSTER_RECORD=");
    });
  }
  if (const absl::Status applied = ApplyEnvironment(environment, &config); !applied.ok()) {
    return applied.message().empty() ? kExitFailure : refuse(applied);
  }
  absl::Status valid = ValidateLogging(config);
  if (valid.ok()) valid = ConfigureLogging(config);
  std::vector<std::string> command_line = WithoutSecrets(args);
  command_line.insert(command_line.begin(), program);
  if (valid.ok()) {
    LOG_INFO("Running: ", {"args", command_line}, {"engram-version", ENGRAM_VERSION});
    if (!config_file.empty()) {
      LOG_INFO(
          "loaded server configuration, other configuration command line flags and environment "
          "variables will be ignored if provided",
          {"path", config_file});
    }
    for (const std::string& warning : config.file_warnings)
      LOG_WARN("check the configuration file", {"path", config_file}, {"warning", warning});
    if (config.IsGiven("max-snapshots"))
      LOG_WARN("--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.");
    if (config.IsGiven("v2-deprecation")) {
      LOG_WARN(
          "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is "
          "enforced, ignoring user input.");
    }
    valid = Validate(config);
  }
  if (valid.ok()) valid = DeriveDefaults(&config);
  if (!valid.ok()) return refuse(valid);

  // Signals are taken by one thread; all others, which inherit the mask, are left alone.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ExitOnBusError(config.data_dir);

  const auto end_by = [](int taken) {
    base::FlushLog();
    if (::getpid() == 1) return 0;
    // As etcd: the process dies of the signal it was sent, of the first where there were several.
    ::signal(taken, SIG_DFL);
    sigset_t first;
    sigemptyset(&first);
    sigaddset(&first, taken);
    pthread_sigmask(SIG_UNBLOCK, &first, nullptr);
    ::raise(taken);
    return kExitFailure;
  };

  std::atomic<int> taken{0};
  std::atomic<bool> removed{false};
  std::atomic<bool> has_failed{false};
  Server server(config, command_line, Die, [&removed] {
    removed.store(true);
    ::kill(::getpid(), SIGTERM);  // taken by the thread below
  });
  if (const absl::Status entered = server.EnterPod(); !entered.ok()) return refuse(entered);
  std::thread waiter([&] {
    constexpr timespec kBetweenLooks{.tv_sec = 60, .tv_nsec = 0};
    int signal = -1;
    while (signal < 0) {
      signal = ::sigtimedwait(&signals, nullptr, &kBetweenLooks);
      if (signal < 0) base::GiveBackFreeMemory();
    }
    server.AwaitStop([&] { return removed.load() || has_failed.load(); });
    if (taken.exchange(signal) != 0) return;
    if (!server.Interrupt() && !removed.load()) ::_exit(end_by(signal));
  });
  const absl::Status start = server.Run();
  if (!start.ok() && taken.load() == 0) {
    has_failed.store(true);
    // NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): that thread waits for it
    ::pthread_kill(waiter.native_handle(), SIGTERM);
    waiter.join();
    const int code = Fail(start);
    // The reason stays the last line, which is what a pod's status and `tail` show.
    if (base::LogEnabled(base::LogLevel::kWarn)) base::SetLogLevel(base::LogLevel::kError);
    server.Stop();
    return code;
  }
  waiter.join();
  if (removed.load()) {
    // What is on its way to the others, this member's last answer to its removal, say, still
    // leaves.
    std::this_thread::sleep_for(std::chrono::seconds(1));
    server.Stop();
    return 0;
  }
  LOG_INFO("received signal; shutting down",
           {"signal", taken.load() == SIGINT ? "interrupt" : "terminated"});
  server.Stop();
  return end_by(taken.load());
}

}  // namespace
}  // namespace engram

int main(int argc, char** argv) {
  if (!base::OpenStandardStreams()) return engram::kExitFailure;
  engram::PrepareProcess();
  // Buffers of long answers and batches come and go by the megabyte: given back to the system each
  // time they would cost more page faults than what is put into them.
  mallopt(M_MMAP_THRESHOLD, 4 << 20);
  mallopt(M_TRIM_THRESHOLD, 8 << 20);
  const std::string program = base::BaseName(argv[0]);
  return engram::Run({argv + 1, argv + argc}, program);
}
