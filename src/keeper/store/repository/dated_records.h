// "Were we protected in March?" is asked long after March's backups have expired, and for many
// clusters at once. So verdicts, results of drills, audit entries and recovery reports are small
// signed records beside a cluster's folder, whose names begin with a time: a period is read with a
// listing and a few parallel requests, and without the catalog. This is what they share.
// Blocking; any thread.
#pragma once

#include <chrono>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ledger/removal.h"
#include "ledger/signed.h"
#include "repository/repository.h"

namespace repository {

// 13 months, and the week that one record of verdicts may span.
inline constexpr base::Duration kRecordsKeptFor = std::chrono::days(397 + 7);

struct RecordSource {
  std::string cluster;
  std::vector<OpenedStore> stores;
  ReaderKeys keys;
  bool trust_any_signer = false;
  ledger::NextDeadline deadline;
};
// Needs no catalog. Fails only if the keys cannot be read, or the cluster is `unusable`.
absl::StatusOr<RecordSource> OpenRecords(const Repository& backups, bool trust_any_signer);
// The stores that a loaded repository has read, and the keys that it trusts.
RecordSource RecordsOf(const Repository& loaded);

struct Record {
  std::string name;   // below the folder
  std::string line;   // of JSON, with a trusted signature
  std::string where;  // for messages: the whole name, and the store
};
struct Records {
  // By name. A name comes once for each content that a store has under it.
  std::vector<Record> read;
  std::map<std::string, absl::Status> unread;  // by name: no store has it intact and trusted
  std::vector<absl::Status> unlisted;          // for each store that cannot be listed
};
// `choose` gets the sorted names below "<cluster><folder>" in all stores, and returns those to
// read.
using ChooseRecords = absl::FunctionRef<std::vector<std::string>(const std::vector<std::string>&)>;
Records ReadRecords(const RecordSource& source, std::string_view folder, std::string_view kind,
                    ChooseRecords choose);
// Those whose names begin with a time from `since` to `until`.
Records ReadRecords(const RecordSource& source, std::string_view folder, std::string_view kind,
                    catalog::Time since, catalog::Time until);

// Signs it and tries every store. OK if one took it.
absl::Status PutRecord(const Repository& backups, std::string_view folder, std::string_view kind,
                       const std::string& name, const nlohmann::json& record);

// Takes whole names. Where deleting is refused they stay, like everything else in that store.
absl::Status DeleteRecords(const Repository& backups, const std::string& store,
                           const std::vector<std::string>& names,
                           const ledger::evidence::DatedRecord& why);
// Deletes the verdicts, results of drills and audit entries that are older than kRecordsKeptFor.
// Audit entries also stay as long as a snapshot from before them. With a finding, all stay.
absl::Status ExpireRecords(const Repository& loaded, catalog::Time now);

// Calls `each` with 0 to count - 1, on as many threads as suit the store.
void ForEachRecord(stores::Store& store, size_t count, absl::FunctionRef<void(size_t)> each);

// Rounded up: a record never says less than was measured.
uint64_t MillisecondsOf(base::Duration span);
std::optional<base::Duration> ReadMilliseconds(ledger::Fields& in, std::string_view name);

// The part of a record that is not in the clear, as base64. At most 64 MiB.
absl::StatusOr<std::string> SealText(std::string_view text, const vault::SealOptions& seal,
                                     base::Random& random);
absl::StatusOr<std::string> OpenText(std::string_view sealed, bool encrypted,
                                     const ReaderKeys& keys);

}  // namespace repository
