#include "pods/real_release.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <future>
#include <map>
#include <sstream>
#include <utility>
#include <vector>

#include "auth/password.h"
#include "base/input_file.h"
#include "base/log.h"
#include "base/process.h"
#include "base/random.h"
#include "base/status.h"
#include "base/time_text.h"
#include "pods/table.h"

namespace pods {
namespace {

constexpr base::Duration kPeerTimeout = std::chrono::seconds(2);
constexpr size_t kStateBytesMax = 4096;
constexpr off_t kOutputBytesKept = 4096;
// So that no client takes a revision that it has seen for one of the restored cluster.
constexpr char kSnapshotBump[] = "--bump-revision=1000000000";

std::string WithoutLineEnd(std::string text) {
  if (text.ends_with('\n')) text.resize(text.size() - (text.ends_with("\r\n") ? 2 : 1));
  return text;
}

std::string EndOf(const net::Fd& output) {
  std::string text(kOutputBytesKept, '\0');
  const off_t from = std::max<off_t>(::lseek(output.get(), 0, SEEK_END) - kOutputBytesKept, 0);
  const ssize_t got = ::pread(output.get(), text.data(), text.size(), from);
  text.resize(static_cast<size_t>(std::max<ssize_t>(got, 0)));
  return WithoutLineEnd(std::move(text));
}

class RealRelease final : public Release {
 public:
  RealRelease(KubeApi api, RealReleaseOptions options, const net::Interrupt& interrupt)
      : api_(std::move(api)), options_(std::move(options)), interrupt_(interrupt) {}

  absl::StatusOr<int> Replicas() override { return api_.Replicas(); }
  absl::StatusOr<std::optional<Record>> ReadRecord() override { return api_.ReadRecord(); }
  absl::Status WriteRecord(const Record& record) override { return api_.WriteRecord(record); }

  PeerStates Ask(const std::set<int>& ordinals) override {
    std::map<int, std::future<absl::StatusOr<PodState>>> calls;
    for (const int ordinal : ordinals)
      calls[ordinal] = std::async(std::launch::async, [this, ordinal] { return AskOne(ordinal); });
    PeerStates states;
    for (auto& [ordinal, call] : calls) states.emplace(ordinal, call.get());
    return states;
  }

  absl::StatusOr<Backups> FindBackups() override {
    if (!options_.has_keeper) return Backups{Backups::kNone};
    ASSIGN_OR_RETURN(const std::string line, Run({"engram-keeper", "chart", "backups"}));
    if (line == "none") return Backups{Backups::kNone};
    if (line == "live") return Backups{Backups::kLive};
    std::string word, end;
    int64_t revision = 0;
    uint64_t auth_revision = 0;
    std::istringstream(line) >> word >> end >> revision >> auth_revision;
    if (const auto time = base::ParseRfc3339(end);
        word == "until" && time.has_value() && revision > 0)
      return Backups{Backups::kExist, *time, revision, auth_revision};
    return absl::InternalError("'engram-keeper chart backups' has printed something unknown");
  }

  absl::Status Restore(const std::string& source, const std::string& dir) override {
    const Names& names = api_.names();
    std::vector<std::string> command = {"engram-keeper", "restore",
                                        "--to=" + (source == kRestoreLatest ? "proven" : source)};
    if (IsSnapshotFile(source)) {
      command = {"engramutl",
                 "snapshot",
                 "restore",
                 source,
                 kSnapshotBump,
                 "--mark-compacted",
                 fmt::format("--initial-cluster-token={:x}", base::SystemRandom().Next())};
    }
    const std::string name = names.Pod(names.ordinal);
    const std::string url = names.PeerUrl(names.ordinal);
    command.insert(command.end(), {"--data-dir=" + dir, "--name=" + name,
                                   fmt::format("--initial-cluster={}={}", name, url),
                                   "--initial-advertise-peer-urls=" + url});
    ASSIGN_OR_RETURN(const std::string output, Run(std::move(command)));
    LOG_WARN("autopilot has restored the data", {"source", source}, {"output", output});
    return absl::OkStatus();
  }

  absl::StatusOr<std::optional<std::string>> RootPassword() override {
    if (options_.root_password_file.empty()) return std::nullopt;
    ASSIGN_OR_RETURN(std::string password, ReadRootPassword(options_.root_password_file));
    return password;
  }

  absl::Status Pause(base::Duration duration) override {
    return interrupt_.WaitFor(duration) ? absl::CancelledError("interrupted") : absl::OkStatus();
  }

 private:
  absl::StatusOr<PodState> AskOne(int ordinal) const {
    const std::string text = api_.names().PeerUrl(ordinal);
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    ASSIGN_OR_RETURN(const net::HttpAnswer response,
                     net::FetchOnce(url, {.target = kPodStatePath}, options_.peer_client,
                                    kPeerTimeout, kStateBytesMax, interrupt_));
    if (response.head.status != 200) {
      return base::MakeStatus(absl::StatusCode::kUnavailable,
                              "its peer port responds with status {}", response.head.status);
    }
    return DecodePodState(response.body, text);
  }

  // Returns the end of what it prints. The error has the end of its standard error.
  absl::StatusOr<std::string> Run(std::vector<std::string> command) {
    const std::string program = command.front();
    const net::Fd output(::memfd_create("output", MFD_CLOEXEC));
    const net::Fd errors(::memfd_create("errors", MFD_CLOEXEC));
    if (output.get() < 0 || errors.get() < 0)
      return absl::ResourceExhaustedError("there is no file for the output of " + program);
    const auto process = base::Process::Start({.command = std::move(command),
                                               .output_fd = output.get(),
                                               .error_fd = errors.get(),
                                               .dies_with_thread = true});
    if (!process.ok()) return base::Annotate(process.status(), "cannot start " + program);
    std::optional<base::ProcessExit> exit;
    while (!(exit = (*process)->Poll())) RETURN_IF_ERROR(Pause(std::chrono::milliseconds(20)));
    if (exit->ok()) return EndOf(output);
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "{} {}: {}", program,
                            exit->Text(), EndOf(errors));
  }

  const KubeApi api_;
  const RealReleaseOptions options_;
  const net::Interrupt& interrupt_;
};

}  // namespace

std::unique_ptr<Release> NewRealRelease(KubeApi api, RealReleaseOptions options,
                                        const net::Interrupt& interrupt) {
  return std::make_unique<RealRelease>(std::move(api), std::move(options), interrupt);
}

absl::StatusOr<std::string> ReadRootPassword(const std::string& path) {
  constexpr size_t kFileBytesMax = 4096;
  ASSIGN_OR_RETURN(std::string text, base::ReadInputFile(path, kFileBytesMax));
  std::string password = WithoutLineEnd(std::move(text));
  if (!password.empty() && password.find_first_of("\r\n") == std::string::npos &&
      auth::ValidatePassword(password).ok()) {
    return password;
  }
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "the root password in {} must be one line of 1 to {} bytes; correct "
                          "the Secret",
                          path, auth::kPasswordBytesMax);
}

}  // namespace pods
