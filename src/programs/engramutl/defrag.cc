#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "base/clock.h"
#include "base/errno_status.h"
#include "base/files.h"
#include "base/log.h"
#include "base/status.h"
#include "commands.h"
#include "snapshot/defragment.h"
#include "text.h"

namespace engramutl {
namespace {

constexpr FlagSpec kDefragFlags[] = {{.name = "data-dir",
                                      .type = FlagType::kString,
                                      .help = "data directory of a stopped member (required)"}};

int64_t Difference(uint64_t after, uint64_t before) {
  return static_cast<int64_t>(after) - static_cast<int64_t>(before);
}

int RunDefrag(const Invocation& invocation) {
  if (!invocation.flags->Changed("data-dir"))
    return FailUsage(invocation, "required flag(s) \"data-dir\" not set");
  const std::string& data_dir = invocation.flags->String("data-dir");
  const std::string path = base::JoinPath(data_dir, "member/snap/db");
  struct stat before {};
  const bool existed = ::stat(path.c_str(), &before) == 0;
  const auto result = snapshot::Defragment(
      base::PosixFiles(), base::SystemClock(), path, LockTimeout(invocation),
      [&](const snapshot::DefragmentSizes& sizes) {
        LOG_INFO("defragmenting", {"path", path}, {"current-db-size-bytes", sizes.size_bytes},
                 {"current-db-size", engramctl::HumanSize(sizes.size_bytes)},
                 {"current-db-size-in-use-bytes", sizes.in_use_bytes},
                 {"current-db-size-in-use", engramctl::HumanSize(sizes.in_use_bytes)});
      });
  if (!result.ok()) {
    return engramctl::Fail(engramctl::kExitError,
                           fmt::format("Failed to defragment etcd data[{}] ({})", data_dir,
                                       base::Message(result.status())));
  }
  // The copy belongs to root, and a server that runs as another user could not open it.
  if (existed && ::geteuid() == 0 && ::lchown(path.c_str(), before.st_uid, before.st_gid) != 0) {
    LOG_WARN("failed to give the db file back to its owner",
             {"error", base::ErrnoStatus(errno, "chown", path)});
  }
  LOG_INFO("finished defragmenting directory", {"path", path},
           {"current-db-size-bytes-diff",
            Difference(result->after.size_bytes, result->before.size_bytes)},
           {"current-db-size-bytes", result->after.size_bytes},
           {"current-db-size", engramctl::HumanSize(result->after.size_bytes)},
           {"current-db-size-in-use-bytes-diff",
            Difference(result->after.in_use_bytes, result->before.in_use_bytes)},
           {"current-db-size-in-use-bytes", result->after.in_use_bytes},
           {"current-db-size-in-use", engramctl::HumanSize(result->after.in_use_bytes)},
           {"took", base::DurationText(result->took)});
  return engramctl::kExitOk;
}

}  // namespace

Command DefragCommand() {
  return {.name = "defrag",
          .usage = "",
          .summary = "Rewrite the database of a stopped member without its free pages",
          .flags = kDefragFlags,
          .run = RunDefrag};
}

}  // namespace engramutl
