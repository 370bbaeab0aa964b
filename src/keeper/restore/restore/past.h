// A moment of the past as something to read. Blocking; one thread.
#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "repository/fetch.h"

namespace restore {

struct Entry {
  std::string value;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
  bool value_hidden = false;
  friend bool operator==(const Entry&, const Entry&) = default;
};

// Puts a key or a value into JSON under `name`, or, where it is no UTF-8, as `name`_base64.
void PutBytes(nlohmann::json& out, const std::string& name, const std::string& bytes);
// A key and its entry as one line of JSON, for export.
std::string EntryLine(const std::string& key, const Entry& entry);

class Moment {
 public:
  Moment();
  Moment(Moment&&) noexcept;
  Moment& operator=(Moment&&) noexcept;
  ~Moment();  // removes its file

  // Builds the moment's db in `dir`, which is made; proven as a restore's. Errors: BuildDb's.
  static absl::StatusOr<Moment> Open(base::Files& files, base::Clock& clock, base::Random& random,
                                     repository::Fetcher& fetcher,
                                     const catalog::Inventory& inventory,
                                     const catalog::RestorePoint& point, const std::string& dir);

  int64_t revision() const;
  const std::string& caveat() const;  // what was checked, if that was less than this state
  const std::string& path() const;    // of the db, until this goes
  // The live keys that `wanted` accepts.
  absl::StatusOr<std::map<std::string, Entry>> State(
      absl::FunctionRef<bool(std::string_view key)> wanted) const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

// One change of a key.
struct Change {
  int64_t revision = 0;
  catalog::Seen seen;
  bool deleted = false;
  int64_t create_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
  uint64_t bytes = 0;                // of the value
  uint64_t value_hash = 0;           // to compare values within one process
  std::optional<std::string> value;  // see HistoryQuery::values_max
};

struct HistoryQuery {
  catalog::Timeline timeline;
  std::set<std::string, std::less<>> keys;
  std::string prefix;  // unless empty, also the keys that begin with it
  // Merged ranges outside of which the archive is known to have no change of these keys.
  std::optional<std::vector<catalog::Range>> only;
  int64_t last_revision = std::numeric_limits<int64_t>::max();
  size_t values_max = 0;       // so many of each key's newest changes come with their value
  int64_t snapshots_from = 0;  // snapshots of earlier revisions are not read
};
using Histories = std::map<std::string, std::vector<Change>>;

// Every version of the keys that the backups of one timeline hold, oldest first.
absl::StatusOr<Histories> HistoriesOf(base::Files& files, base::Clock& clock, base::Random& random,
                                      repository::Fetcher& fetcher,
                                      const catalog::Inventory& inventory,
                                      const HistoryQuery& query, const std::string& dir);

}  // namespace restore
