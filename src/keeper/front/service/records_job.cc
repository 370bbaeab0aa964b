#include "service/records_job.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/log.h"
#include "repository/audit.h"
#include "repository/named_records.h"

namespace service {
namespace {

constexpr base::Duration kListFolderEvery = std::chrono::seconds(3);
// A bucket bills each listing.
constexpr base::Duration kListDrillsEvery = std::chrono::minutes(1);
constexpr base::Duration kListOthersEvery = std::chrono::minutes(10);
// By then the audit job has stored a new entry.
constexpr base::Duration kAuditStoredWithin = std::chrono::seconds(15);

class RecordsWatch {
 public:
  RecordsWatch(agent::ClusterAgent& keeper, std::string store,
               std::shared_ptr<repository::VerdictRecorder> recorder,
               const std::atomic<bool>& stopping)
      : keeper_(keeper),
        context_(keeper.context()),
        backups_(repository::Repository::Of(context_.env, context_.config, context_.cluster,
                                            {.cancelled = &stopping})),
        name_(std::move(store)),
        store_(repository::OpenStoreLate(context_.env, context_.config, name_)),
        recorder_(std::move(recorder)),
        stopping_(stopping) {
    for (const std::string_view name : repository::kNamedFolders) folders_.push_back({name});
  }

  base::Duration Step() {
    const base::Duration now = context_.env.clock.Monotonic();
    // Each command on this host writes to the audit log when it ends.
    const uint64_t bytes = repository::AuditLogBytes(context_.env, context_.config);
    const bool command_ran = std::exchange(audit_bytes_, bytes) != bytes;
    for (Folder& folder : folders_) {
      if (command_ran)
        folder.due = std::min(folder.due, folder.HasDrills() ? now : now + kAuditStoredWithin);
      if (now >= folder.due) Look(&folder);
    }
    return agent::kPollEvery;
  }

 private:
  struct Folder {
    std::string_view name;
    base::Duration due{0};  // by the steady clock
    std::optional<std::set<std::string>> listed;
    bool failing = false;

    bool HasDrills() const { return name == ledger::kDrillsFolderEnding; }
  };

  void Look(Folder* folder) {
    auto names = repository::ListNewestRecords(backups_, *store_, folder->name);
    const base::Duration in_bucket = folder->HasDrills() ? kListDrillsEvery : kListOthersEvery;
    const bool is_bucket = context_.config.FindStore(name_)->type == config::Store::Type::kS3;
    folder->due = context_.env.clock.Monotonic() + (is_bucket ? in_bucket : kListFolderEvery);
    if (!std::exchange(folder->failing, !names.ok()) && !names.ok() && !stopping_) {
      LOG_WARN("cannot look for new records", {"cluster", context_.cluster.name}, {"store", name_},
               {"folder", std::string(folder->name)}, {"error", names.status()});
    }
    if (!names.ok()) return;

    std::set<std::string> added = *names;
    // A silent keeper's last diary matters for as long as it is silent, so each diary names it.
    if (folder->listed.has_value() && folder->name != ledger::kVerdictsFolderEnding) {
      std::erase_if(added, [&](const std::string& one) { return folder->listed->contains(one); });
    }
    // Before the first listing, the daemon had just begun to read the stores.
    if (folder->HasDrills() && folder->listed.has_value() && !added.empty())
      keeper_.RequestReading();
    recorder_->NoteRecords(name_, added);
    folder->listed = *std::move(names);
  }

  agent::ClusterAgent& keeper_;
  const agent::Context& context_;
  const repository::Repository backups_;
  const std::string name_;
  const std::shared_ptr<stores::Store> store_;
  const std::shared_ptr<repository::VerdictRecorder> recorder_;
  const std::atomic<bool>& stopping_;
  std::vector<Folder> folders_;
  uint64_t audit_bytes_ = 0;
};

}  // namespace

agent::Job RecordsJob(agent::ClusterAgent& keeper, const std::string& store,
                      std::shared_ptr<repository::VerdictRecorder> recorder,
                      const std::atomic<bool>& stopping) {
  const auto watch = std::make_shared<RecordsWatch>(keeper, store, std::move(recorder), stopping);
  return {.step = [watch] { return watch->Step(); }};
}

}  // namespace service
