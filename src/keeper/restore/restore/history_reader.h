// catalog::Histories, with the digests that only the inside of a segment or a snapshot has. A
// healthy timeline of one keeper needs no request, and with several it needs one segment for each.
// A snapshot is downloaded only where nothing else shows whether it continues a recording.
// Blocking; one thread.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "capture/states.h"
#include "catalog/histories.h"
#include "repository/fetch.h"
#include "repository/repository.h"
#include "restore/states.h"

namespace restore {

class HistoryReader {
 public:
  // The arguments outlive it, and the catalog stays unchanged.
  HistoryReader(const repository::Repository& backups, repository::Fetcher& fetcher)
      : backups_(backups), fetcher_(fetcher), segments_(backups.inventory(), fetcher) {}

  // As far as it was compared so far. Makes no request.
  const catalog::Histories& Listed(const catalog::Timeline& timeline) { return Of(timeline); }
  // With all meetings compared that this reader can fetch and decrypt.
  const catalog::Histories& Compared(const catalog::Timeline& timeline);

  // 0: the recording has no digest of that revision, or it cannot be read.
  uint64_t At(const catalog::Recording& recording, int64_t revision);
  RecordedStates& segments() { return segments_; }

 private:
  catalog::Histories& Of(const catalog::Timeline& timeline);
  absl::StatusOr<capture::States> Download(const catalog::Object& snapshot);

  const repository::Repository& backups_;
  repository::Fetcher& fetcher_;
  RecordedStates segments_;
  std::map<catalog::Timeline, catalog::Histories> histories_;
  std::set<catalog::Timeline> compared_;
  std::map<std::string, capture::States> snapshots_;  // by name; empty: unreadable
};

// Why a timeline has two histories that no dispute between members explains. Empty: it has not, as
// far as this reader can tell.
std::string WhyForked(const repository::Repository& backups, const catalog::Timeline& timeline);

}  // namespace restore
