#include "restore/history_reader.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "base/status.h"
#include "capture/examine.h"
#include "maintenance/scratch.h"

namespace restore {

catalog::Histories& HistoryReader::Of(const catalog::Timeline& timeline) {
  return histories_.try_emplace(timeline, backups_.inventory(), timeline).first->second;
}

const catalog::Histories& HistoryReader::Compared(const catalog::Timeline& timeline) {
  catalog::Histories& histories = Of(timeline);
  if (!compared_.insert(timeline).second) return histories;
  std::set<const catalog::Recording*> announced;
  for (const catalog::Meeting& meeting : histories.open()) {
    if (!meeting.other->IsSnapshot() && announced.insert(meeting.ended).second)
      segments_.Expect(*meeting.other, meeting.revision());
  }
  histories.Compare(
      [this](const catalog::Recording& one, int64_t revision) { return At(one, revision); });
  return histories;
}

uint64_t HistoryReader::At(const catalog::Recording& recording, int64_t revision) {
  if (!recording.IsSnapshot()) return segments_.At(recording, revision);
  const catalog::Object& snapshot = recording.front();
  if (!recording.Holds(revision) || snapshot.state == 0) return 0;
  if (const uint64_t listed = catalog::StateInCatalog(backups_.inventory(), snapshot, revision))
    return listed;

  const auto [states, is_new] = snapshots_.try_emplace(snapshot.name);
  if (is_new) {
    absl::StatusOr<capture::States> read = Download(snapshot);
    if (read.ok()) {
      states->second = *std::move(read);
    } else {
      fetcher_.Warn(fmt::format("cannot tell whether a snapshot is of another history: {}",
                                base::Message(read.status())));
    }
  }
  return states->second.At(revision);
}

absl::StatusOr<capture::States> HistoryReader::Download(const catalog::Object& snapshot) {
  const repository::Environment env = backups_.env();
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, backups_.config().state_dir));
  const std::string path = base::JoinPath(folder->path(), "snapshot");
  RETURN_IF_ERROR(fetcher_.Fetch(snapshot, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
    ASSIGN_OR_RETURN(auto file,
                     env.files.Open(path, {.write = true, .create = true, .truncate = true}));
    return std::make_unique<repository::OwnFileSink>(std::move(file), nullptr);
  }));
  ASSIGN_OR_RETURN(capture::Examination examined, capture::Examine(env.files, env.clock, path));
  return std::move(examined.states);
}

std::string WhyForked(const repository::Repository& backups, const catalog::Timeline& timeline) {
  repository::Fetcher fetcher = backups.NewFetcher();
  HistoryReader reader(backups, fetcher);
  const catalog::Meeting* fork = reader.Compared(timeline).UnexplainedFork();
  if (fork == nullptr) return "";
  return fmt::format("timeline {} has two histories, which differ at revision {}", timeline.Name(),
                     fork->revision());
}

}  // namespace restore
