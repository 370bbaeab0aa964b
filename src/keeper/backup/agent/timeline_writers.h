// This keeper's way into the stores: a log and a spool for each timeline. Thread-safe; blocking.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "agent/context.h"
#include "base/mutex.h"
#include "catalog/bundles.h"
#include "depot/depot.h"
#include "ledger/log.h"

namespace agent {

struct TimelineWriter {
  std::unique_ptr<ledger::LogWriter> log;
  std::unique_ptr<depot::Depot> depot;  // uses the log
};

class TimelineWriters {
 public:
  explicit TimelineWriters(const Context& context) : context_(context) {}

  // Opens the stores, settles the writer's id and resumes the uploads that an earlier process left
  // in the spool, of whichever timeline. May be repeated; the rest requires that it succeeded.
  // Unless it `needs_a_store`, all may be away: the spool then waits for them.
  absl::Status Open(bool needs_a_store);
  std::string writer_id() const;

  // The same writer for as long as anybody holds it or its spool has objects.
  absl::StatusOr<std::shared_ptr<TimelineWriter>> Of(const catalog::Timeline& timeline);
  // The same, for records about a timeline that this keeper may never have been on. Where it has no
  // log yet, one is started that gives `why` as its reason.
  absl::StatusOr<std::shared_ptr<TimelineWriter>> Started(const catalog::Timeline& timeline,
                                                          const std::string& why);
  // Whether the spool has, or had, a folder for the timeline.
  bool HasSpool(const catalog::Timeline& timeline) const;
  // Closes the writers that nobody holds and whose objects every store has.
  void CloseUnused();
  // Without threads, uploads happen only here and in waits.
  void StepUploads();

  // "<folder>/<stem>-<number><ending>" for a new object in the writer's place. Never the name of an
  // earlier one, although `stem` tells the time only to the second.
  std::string NewName(TimelineWriter& writer, std::string_view stem, std::string_view ending,
                      uint64_t number_min = 0);
  // Above those of this keeper's bundles of all timelines in the spool and, as far as they were
  // shown to OnStored, in the stores. The clock vouches for the rest.
  uint64_t NextBundleNumber();
  void OnStored(const catalog::Inventory& stored);

  // Waits until an object is in every store of the configuration.
  absl::Status WaitStored(const std::string& name, base::Duration timeout);

 private:
  absl::Status ResumeSpools();
  std::string SpoolOf(const catalog::Timeline& timeline) const;

  const Context& context_;
  mutable base::Mutex mutex_;  // held while a writer is opened, so that there is one a timeline
  std::vector<repository::OpenedStore> stores_ ABSL_GUARDED_BY(mutex_);
  std::string writer_id_ ABSL_GUARDED_BY(mutex_);  // empty until it is settled
  std::map<catalog::Timeline, std::shared_ptr<TimelineWriter>> writers_ ABSL_GUARDED_BY(mutex_);
  // By folder and ending.
  std::map<std::string, uint64_t, std::less<>> last_numbers_ ABSL_GUARDED_BY(mutex_);
  uint64_t bundle_number_ ABSL_GUARDED_BY(mutex_) = catalog::kBundleNumberMin;
  base::Mutex start_mutex_;  // held while a log is started; taken before mutex_
};

}  // namespace agent
