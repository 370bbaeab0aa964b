// Folds a stream of events into a short list of what happened. Memory is bounded, whatever the
// length of the stream. No I/O but that of decrypting; one thread.
//
// Routine activity is counted, not listed. A namespace or CRD that is deleted takes its contents
// into one entry. So does a burst of creations or deletions in one namespace, and a series of
// changes to one object. What Helm does to a release gets an entry, besides those of its objects.
// An update whose previous version is unknown is listed, never hidden.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "changes/archive.h"
#include "changes/noise.h"

namespace changes {

enum class Action { kCreated, kChanged, kDeleted };
// "created", "changed", "deleted".
const char* ActionName(Action action);

// How many of a group's members an entry names.
inline constexpr size_t kMembersMax = 50;

struct Member {
  std::string key;
  int64_t revision = 0;
  catalog::Time time{0};
  bool began_earlier = false;  // see Entry
};

struct Entry {
  Action action = Action::kChanged;
  int64_t first_revision = 0;
  int64_t last_revision = 0;
  catalog::Time first_time{0};
  catalog::Time last_time{0};

  // The object, or the namespace or CRD that heads a group. Empty in a burst.
  std::string key;
  uint64_t updates = 1;        // kChanged: how many were folded
  std::string detail;          // kChanged: "image api:1.41 -> api:1.42"; may be empty
  bool began_earlier = false;  // kDeleted: it was already terminating before the first event
  bool terminating = false;    // kDeleted: the head still existed at the last event
  bool of_release = false;     // `key` is the record with which Helm began to change a release

  uint64_t member_count = 0;  // without the head
  std::vector<Member> members;
  std::map<std::pair<std::string, std::string>, uint64_t> types;  // by group and resource

  // A group without a head. An empty key alone does not tell: an event may have one.
  bool IsBurst() const { return key.empty() && !members.empty(); }
};

struct Hidden {
  uint64_t heartbeats = 0;
  uint64_t status = 0;
  uint64_t controlled = 0;
  uint64_t total() const { return heartbeats + status + controlled; }
};

struct Folded {
  std::vector<Entry> entries;  // newest first
  uint64_t omitted = 0;        // older entries beyond the limit
  Hidden hidden;
  uint64_t events = 0;  // that passed the filter
  // Of these, the values that could not be decrypted, and the reason for the first.
  uint64_t undecrypted = 0;
  absl::Status why_undecrypted;
};

struct FoldOptions {
  std::function<bool(const kube::ObjectKey&)> filter;  // empty: all objects and all other keys
  bool deletions_only = false;
  bool all = false;  // an entry for each event
  size_t entries_max = 200;
  size_t keys_max = 250'000;          // whose last version is remembered
  size_t value_bytes_max = 64 << 20;  // beyond them, entries have no detail
};

// The plain bytes of a value that is encrypted at rest.
using Decrypt = std::function<absl::StatusOr<std::string>(const mvcc::KeyValue&)>;

class Folder {
 public:
  Folder(FoldOptions options, Decrypt decrypt);
  Folder(const Folder&) = delete;
  Folder& operator=(const Folder&) = delete;

  // Whether folding `event` would use the previous version of its key.
  bool NeedsPrevious(const Event& event) const;
  // Tells a version from before the first event. Of several, the last call counts.
  void Prime(const mvcc::KeyValue& kv);
  // In the order of revisions.
  void Add(const Event& event);
  // Call once, last.
  Folded Finish();

 private:
  using Value = std::shared_ptr<const std::string>;  // decrypted; null: not kept
  struct Version {
    int64_t create_revision = 0;
    int64_t number = 0;
    Traits traits;
    Value value;
    bool deletion_listed = false;
    absl::Status decrypted;
    std::string release_status;  // of Helm's records
  };
  struct Group {
    Entry entry;
    Value before, after;
    std::set<std::string> keys_put;  // of a deletion of plain keys: since it began
  };
  using Groups = std::map<std::string, Group>;

  std::optional<Subject> Select(std::string_view key) const;
  Version VersionOf(const Subject& subject, const mvcc::KeyValue& kv);
  void Remember(std::string_view key, Version version);

  void AddPut(const Event& event, const Subject& subject, const std::optional<Version>& previous);
  void AddTombstone(const Event& event, const Subject& subject,
                    const std::optional<Version>& previous);
  bool AddReleaseChange(const Event& event, const Subject& subject, const Version& version,
                        const std::optional<Version>& previous);
  void NotePlainPut(const Event& event, const Subject& subject);
  void AddChange(const Event& event, const Value& before, const Value& after);
  void AddCreation(const Event& event, const Subject& subject);
  void AddDeletion(const Event& event, const Subject& subject, bool began_earlier);

  std::string DeletionScope(const Event& event, const Subject& subject) const;
  bool InTerminatingHead(const Event& event, const Subject& subject) const;
  Entry& Touch(const std::string& scope, Action action, const Event& event);
  void Close(const std::string& scope);
  void CloseIdle(catalog::Time now, bool all);
  void Emit(Group group);
  void Keep(Group group);

  const FoldOptions options_;
  const Decrypt decrypt_;
  size_t value_bytes_ = 0;  // of all Values, which subtract themselves: declared before them
  std::unordered_map<std::string, Version> versions_;
  Groups open_;                           // by scope
  std::multimap<int64_t, Group> closed_;  // by first revision; at most entries_max
  catalog::Time swept_{0};
  Folded result_;
};

}  // namespace changes
