#include "top_source.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <thread>

#include "base/files.h"
#include "base/status.h"
#include "kv_requests.h"
#include "proto/engram.pb.h"
#include "proto/kv.pb.h"
#include "proto/rpc.pb.h"
#include "snapshot/page_releaser.h"
#include "text.h"

namespace engramctl {
namespace {

constexpr base::Duration kTopSilenceMax = std::chrono::seconds(30);
constexpr base::Duration kTopLockTimeout = std::chrono::seconds(1);

using ReadResult = client::Stream::ReadResult;

struct FileCloser {
  void operator()(std::FILE* file) const { std::fclose(file); }
};
using ScratchFile = std::unique_ptr<std::FILE, FileCloser>;

absl::Status ScratchError(const std::string& directory) {
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "cannot write a temporary snapshot in {}: {}; set TMPDIR to another "
                          "directory",
                          Quote(directory), std::strerror(errno));
}

absl::StatusOr<ScratchFile> OpenScratchFile(const std::string& directory) {
  std::string path = directory + "/engramctl-top-XXXXXX";
  const int fd = ::mkostemp(path.data(), O_CLOEXEC);
  if (fd < 0 || ::unlink(path.c_str()) != 0) return ScratchError(directory);
  ScratchFile file(::fdopen(fd, "w"));
  if (file == nullptr) return ScratchError(directory);
  return file;
}

// The disk may be the member's own, so at least half of its free space is left.
absl::Status CheckScratchSpace(const std::string& directory, uint64_t bytes) {
  struct statvfs space {};
  if (::statvfs(directory.c_str(), &space) != 0) return ScratchError(directory);
  const uint64_t free_bytes = uint64_t{space.f_bavail} * space.f_frsize;
  if (bytes <= free_bytes / 2) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "a temporary snapshot of {} would take more than half of the {} free in "
                          "{}; set TMPDIR to another directory",
                          HumanSize(bytes), HumanSize(free_bytes), Quote(directory));
}

// A failed call in etcdctl's words, so that it prints like the errors of files.
absl::Status CallFailure(const absl::Status& status) {
  return {status.code(), client::ErrorText(status)};
}

absl::Status MemberSilent() {
  return base::MakeStatus(absl::StatusCode::kDeadlineExceeded, "the member sent nothing for {}",
                          FormatDuration(kTopSilenceMax));
}

absl::Status DownloadSnapshot(client::Client& client, base::Duration timeout, std::FILE* file,
                              const std::string& directory) {
  auto stream = client.OpenServerStream(client::kSnapshotMethod, etcdserverpb::SnapshotRequest(),
                                        {.timeout = timeout});
  if (!stream.ok()) return CallFailure(stream.status());
  etcdserverpb::SnapshotResponse chunk;
  for (bool first = true;; first = false) {
    const ReadResult read = (*stream)->Read(&chunk, kTopSilenceMax);
    if (read == ReadResult::kTimeout) return MemberSilent();
    if (read == ReadResult::kEnd) break;
    const std::string& blob = chunk.blob();
    if (first) RETURN_IF_ERROR(CheckScratchSpace(directory, blob.size() + chunk.remaining_bytes()));
    if (std::fwrite(blob.data(), 1, blob.size(), file) != blob.size())
      return ScratchError(directory);
  }
  if (const absl::Status status = (*stream)->Finish(); !status.ok()) return CallFailure(status);
  return std::fflush(file) == 0 ? absl::OkStatus() : ScratchError(directory);
}

// The next response of a watch; false when none came within `timeout`.
absl::StatusOr<bool> ReadWatch(client::Stream& stream, base::Duration timeout,
                               etcdserverpb::WatchResponse* response) {
  const ReadResult read = stream.Read(response, timeout);
  if (read == ReadResult::kTimeout) return false;
  if (read == ReadResult::kEnd) {
    const absl::Status status = stream.Finish();
    return status.ok() ? absl::UnavailableError("the watch ended") : CallFailure(status);
  }
  if (response->canceled())
    return absl::UnavailableError("the watch was canceled: " + response->cancel_reason());
  return true;
}

WriteRates RatesBetween(const engrampb::UsageResponse& before, const engrampb::UsageResponse& after,
                        base::Duration period) {
  std::map<std::string_view, const engrampb::PrefixUsage*> earlier;
  for (const engrampb::PrefixUsage& row : before.prefixes()) earlier[row.prefix()] = &row;
  const double seconds = std::chrono::duration<double>(period).count();
  WriteRates rates;
  for (const engrampb::PrefixUsage& row : after.prefixes()) {
    const engrampb::PrefixUsage* old = earlier[row.prefix()];
    // The counters of a row start again after it was folded.
    if (old == nullptr || old->writes() > row.writes() ||
        old->written_bytes() > row.written_bytes())
      old = &engrampb::PrefixUsage::default_instance();
    rates[row.prefix()] = {
        .writes_per_second = static_cast<double>(row.writes() - old->writes()) / seconds,
        .bytes_per_second =
            static_cast<double>(row.written_bytes() - old->written_bytes()) / seconds};
  }
  return rates;
}

}  // namespace

absl::StatusOr<snapshot::UsageReport> UsageOfFile(const std::string& path,
                                                  const snapshot::Grouping& grouping) {
  snapshot::PageReleaser releaser;
  const auto opened = snapshot::OpenChecked(path, {.lock_timeout = kTopLockTimeout}, releaser);
  if (absl::IsDeadlineExceeded(opened.status())) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{} is locked; for a running member use --endpoints instead of --file",
                            Quote(path));
  }
  RETURN_IF_ERROR(opened.status());
  return snapshot::MeasureUsage(*opened->tx, grouping, releaser);
}

absl::StatusOr<snapshot::UsageReport> UsageOfMember(client::Client& client,
                                                    const snapshot::Grouping& grouping,
                                                    const std::string& temp_dir,
                                                    base::Duration timeout) {
  ASSIGN_OR_RETURN(const ScratchFile file, OpenScratchFile(temp_dir));
  RETURN_IF_ERROR(DownloadSnapshot(client, timeout, file.get(), temp_dir));
  const std::string path = fmt::format("/proc/self/fd/{}", ::fileno(file.get()));
  snapshot::PageReleaser releaser;
  ASSIGN_OR_RETURN(const snapshot::OpenedDb opened,
                   snapshot::OpenChecked(path, {.lock_timeout = kTopLockTimeout}, releaser));
  if (!opened.has_trailer) return absl::DataLossError("the snapshot ended before its checksum");
  return snapshot::MeasureUsage(*opened.tx, grouping, releaser);
}

absl::StatusOr<WriteRates> SampleWrites(client::Client& client, const snapshot::Grouping& grouping,
                                        base::Duration period) {
  // A member without a leader would show no writes while the others take them.
  auto stream = client.OpenStream(client::kWatchMethod,
                                  {.timeout = period + 2 * kTopSilenceMax, .require_leader = true});
  if (!stream.ok()) return CallFailure(stream.status());
  const std::string lowest(1, '\0');
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create.set_key(grouping.prefix.empty() ? lowest : grouping.prefix);
  create.set_range_end(grouping.prefix.empty() ? lowest : PrefixEnd(grouping.prefix));
  if (const absl::Status sent = (*stream)->Write(request); !sent.ok()) return CallFailure(sent);
  etcdserverpb::WatchResponse response;
  ASSIGN_OR_RETURN(const bool created, ReadWatch(**stream, kTopSilenceMax, &response));
  if (!created) return MemberSilent();

  const base::Clock& clock = base::SystemClock();
  const base::Duration end = clock.Monotonic() + period;
  const double seconds = std::chrono::duration<double>(period).count();
  WriteRates rates;
  for (base::Duration left = period; left > base::Duration{}; left = end - clock.Monotonic()) {
    ASSIGN_OR_RETURN(const bool received, ReadWatch(**stream, left, &response));
    if (!received) break;
    for (const mvccpb::Event& event : response.events()) {
      const mvccpb::KeyValue& kv = event.kv();
      WriteRate& rate = rates[std::string(grouping.GroupOf(kv.key()))];
      rate.writes_per_second += 1 / seconds;
      rate.bytes_per_second += static_cast<double>(kv.key().size() + kv.value().size()) / seconds;
    }
  }
  return rates;
}

absl::StatusOr<std::optional<CountedUsage>> UsageOfCounters(client::Client& client,
                                                            const client::CallOptions& options,
                                                            base::Duration period) {
  constexpr client::Unary<engrampb::UsageRequest, engrampb::UsageResponse> kUsage{
      "/engrampb.Space/Usage"};
  const auto first = client.Call(kUsage, engrampb::UsageRequest(), options);
  if (absl::IsUnimplemented(first.status())) return std::nullopt;
  if (!first.ok()) return CallFailure(first.status());
  CountedUsage counted{.report = {.revision = first->revision(),
                                  .compact_revision = first->compact_revision(),
                                  .db_bytes = first->db_bytes()},
                       .folded = first->folded()};
  for (const engrampb::PrefixUsage& row : first->prefixes()) {
    counted.report.groups[row.prefix()] = {.keys = row.keys(),
                                           .bytes = row.live_bytes(),
                                           .history_versions = row.history_versions(),
                                           .history_bytes = row.history_bytes(),
                                           .writes = row.uncompacted_writes()};
  }
  if (period == base::Duration{}) return counted;

  std::this_thread::sleep_for(period);
  const auto second = client.Call(kUsage, engrampb::UsageRequest(), options);
  if (!second.ok()) return CallFailure(second.status());
  counted.rates = RatesBetween(*first, *second, period);
  return counted;
}

}  // namespace engramctl
