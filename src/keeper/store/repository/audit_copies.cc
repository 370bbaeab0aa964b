#include "repository/audit_copies.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <span>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "config/keys.h"
#include "ledger/log_reader.h"
#include "ledger/removal.h"
#include "ledger/signed.h"
#include "stores/content.h"

namespace repository {
namespace {

// A copy that is not full is replaced whenever an entry is added, so it must stay small.
constexpr size_t kEntriesPerCopy = 100;
constexpr std::string_view kAuditKind = "audit";

std::string AuditFolder(const Repository& repository) {
  return repository.cluster().name + std::string(ledger::kAuditFolderEnding);
}

// "<writer>/<time>-<line>-<keys>.json", below AuditFolder.
struct AuditCopyName {
  std::string writer;
  std::string time;  // the latest of its entries; sorts as text
  std::string line;  // 16 digits of the last entry's digest, and so of the whole chain
  std::string keys;  // 8 digits of a digest of the signer and the recipients

  std::string Text() const { return fmt::format("{}/{}-{}-{}.json", writer, time, line, keys); }

  static std::optional<AuditCopyName> Parse(const std::string& text) {
    if (text.size() != 64) return std::nullopt;
    AuditCopyName name{text.substr(0, 16), text.substr(17, 16), text.substr(34, 16),
                       text.substr(51, 8)};
    if (name.Text() != text || name.time[8] != 'T' || name.time[15] != 'Z') return std::nullopt;
    return name;
  }
};

// Oldest first for each writer. What has another form of name is not ours, and is left alone.
absl::StatusOr<std::vector<AuditCopyName>> ListAuditCopies(const Repository& repository,
                                                           const OpenedStore& store,
                                                           const std::string& writer) {
  RETURN_IF_ERROR(store.status);
  const std::string folder = AuditFolder(repository);
  std::vector<AuditCopyName> names;
  RETURN_IF_ERROR(ledger::ListAll(
      *store.store, folder + writer, repository.Deadlines(), [&](const stores::ObjectInfo& object) {
        if (auto name = AuditCopyName::Parse(object.name.substr(folder.size()))) {
          names.push_back(*std::move(name));
        }
      }));
  return names;
}

class AuditCopier {
 public:
  AuditCopier(const Repository& repository, const AuditLog& log, const WriterKeys& keys,
              std::string writer)
      : repository_(repository), log_(log), keys_(keys), writer_(std::move(writer)) {}

  absl::Status CopyTo(const OpenedStore& store) const {
    ASSIGN_OR_RETURN(std::vector<AuditCopyName> others,
                     ListAuditCopies(repository_, store, writer_));
    std::string last;  // the time and line of the copy before
    for (std::span rest = Unexpired(others); !rest.empty();) {
      const auto entries = rest.first(std::min(rest.size(), kEntriesPerCopy));
      rest = rest.subspan(entries.size());
      const AuditCopyName name = NameOf(entries);
      const std::string text = name.Text();
      const std::string after = std::exchange(last, name.time + "-" + name.line);
      const bool stored =
          std::erase_if(others, [&](const auto& other) { return other.Text() == text; }) > 0;
      if (stored) continue;
      const std::string longer = AuditFolder(repository_) + text;
      const absl::Status put = Put(*store.store, longer, after, entries);
      if (absl::IsAlreadyExists(put)) continue;  // by another process, which does the rest
      RETURN_IF_ERROR(put);
      std::vector<std::string> shorter;
      for (const AuditCopyName& one : Replaced(others, entries))
        shorter.push_back(AuditFolder(repository_) + one.Text());
      RETURN_IF_ERROR(DeleteRecords(repository_, store.name, shorter, {.read_back = longer}));
    }
    return absl::OkStatus();
  }

 private:
  // Old copies before the first one that is stored have expired. Their dates alone would not tell:
  // they stay as long as a snapshot from before them.
  std::span<const AuditEntry> Unexpired(const std::vector<AuditCopyName>& stored) const {
    std::set<std::string> lines;
    for (const AuditCopyName& name : stored) lines.insert(name.line);
    const std::span<const AuditEntry> all = log_.entries;
    const catalog::Time kept_from = repository_.env().clock.Wall() - kRecordsKeptFor;
    for (size_t i = 0; i < all.size() && !lines.empty(); ++i) {
      if (all[i].at >= kept_from || lines.contains(all[i].sha256.substr(0, 16)))
        return all.subspan(i - i % kEntriesPerCopy);
    }
    return all;
  }

  AuditCopyName NameOf(std::span<const AuditEntry> entries) const {
    // With new keys everything is copied again.
    std::string keys = keys_.signing.verifying_key().ToString();
    for (const std::string& recipient : repository_.config().encryption.recipients)
      keys += recipient;
    return {.writer = writer_,
            // After a clock was set back, that is not the last one's.
            .time = base::CompactUtc(std::ranges::max(entries, {}, &AuditEntry::at).at),
            .line = entries.back().sha256.substr(0, 16),
            .keys = base::DigestToHex(base::Sha256(keys)).substr(0, 8)};
  }

  // Only an unbroken chain proves that `entries` hold all that a shorter copy does. A copy of lines
  // that the host no longer has is evidence, and stays.
  std::vector<AuditCopyName> Replaced(std::vector<AuditCopyName> names,
                                      std::span<const AuditEntry> entries) const {
    std::erase_if(names, [&](const AuditCopyName& name) {
      return !log_.chain.ok() ||
             std::none_of(entries.begin(), entries.end(), [&](const AuditEntry& entry) {
               return entry.sha256.starts_with(name.line);
             });
    });
    return names;
  }

  absl::Status Put(stores::Store& store, const std::string& name, const std::string& after,
                   std::span<const AuditEntry> entries) const {
    const std::string host = HostName();
    std::string lines;
    for (const AuditEntry& entry : entries) {
      // Earlier releases recorded a pasted private key.
      const bool secret = config::HoldsPrivateKey(entry.command);
      nlohmann::json line = {{"at", base::Rfc3339(entry.at)},
                             {"host", host},
                             {"who", entry.who},
                             {"command", secret ? "REDACTED" : entry.command},
                             {"outcome", entry.outcome}};
      PutRestored(entry.restored, &line);
      lines += line.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace) + "\n";
    }
    ASSIGN_OR_RETURN(const std::string sealed,
                     SealText(lines, keys_.seal, repository_.env().random));
    nlohmann::json copy = {{"encrypted", !keys_.seal.recipients.empty()}, {"entries", sealed}};
    if (!after.empty()) copy["after"] = after;
    const std::string bytes = ledger::SignJson(kAuditKind, name, copy, keys_.signing);
    RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), repository_.Deadlines()()));
    return stores::VerifyObject(store, name, bytes.size(), base::Sha256(bytes),
                                repository_.Deadlines()());
  }

  const Repository& repository_;
  const AuditLog& log_;
  const WriterKeys& keys_;
  const std::string writer_;
};

// Of the names below the audit folder, those that may have an entry of the period.
std::vector<std::string> AuditCopiesOf(const std::vector<std::string>& names,
                                       const AuditWanted& wanted) {
  const std::string since = base::CompactUtc(wanted.since);
  std::vector<std::string> chosen;
  for (const std::string& text : names) {
    const std::optional<AuditCopyName> name = AuditCopyName::Parse(text);
    if (name.has_value() && name->time >= since) chosen.push_back(text);
  }
  return chosen;
}

absl::StatusOr<std::vector<StoredAuditEntry>> OpenAuditCopy(const Record& record,
                                                            const ReaderKeys& keys,
                                                            const AuditWanted& wanted) {
  const nlohmann::json copy = ParseFlatJson(record.line);
  if (!copy.contains("encrypted")) return absl::DataLossError("it is malformed");
  ASSIGN_OR_RETURN(const std::string lines,
                   OpenText(TextField(copy, "entries"), copy["encrypted"] != false, keys));
  std::vector<StoredAuditEntry> entries;
  std::string_view rest = lines;
  while (const std::optional<std::string_view> line = ledger::TakeLine(&rest)) {
    // A year of retention's entries need not be parsed.
    if (wanted.only_restores && line->find("\"action\":") == std::string_view::npos) continue;
    const nlohmann::json fields = ParseFlatJson(*line);
    const std::optional<AuditEntry> entry = AuditEntryOf(fields);
    if (!entry.has_value()) return absl::DataLossError("an entry is malformed");
    entries.push_back(
        {.writer = record.name.substr(0, 16), .host = TextField(fields, "host"), .entry = *entry});
  }
  return entries;
}

// The copies that a later one follows and that no store lists, as "<writer>/<time>-<line>". One
// that is over a year older than the newest may have expired.
std::set<std::string> RemovedAuditCopies(const Records& records, const AuditWanted& wanted) {
  std::set<std::string> listed;
  std::string newest;
  for (const auto& unread : records.unread) listed.insert(unread.first.substr(0, 50));
  for (const Record& record : records.read) {
    listed.insert(record.name.substr(0, 50));
    newest = std::max(newest, record.name.substr(17, 16));
  }
  std::set<std::string> removed;
  if (newest.empty()) return removed;
  int year = 0;
  std::from_chars(newest.data(), newest.data() + 4, year);
  const std::string expected_from =
      std::max(base::CompactUtc(wanted.since), fmt::format("{:04}{}", year - 1, newest.substr(4)));
  for (const Record& record : records.read) {
    const std::string after = TextField(ParseFlatJson(record.line), "after");
    const std::string before = record.name.substr(0, 17) + after;
    if (after >= expected_from && !listed.contains(before)) removed.insert(before);
  }
  return removed;
}

}  // namespace

absl::Status CopyAudit(const Repository& repository) {
  const Environment env = repository.env();
  const config::Config& config = repository.config();
  ASSIGN_OR_RETURN(const AuditLog log, ReadAuditLog(env, config));
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(env, config));
  ASSIGN_OR_RETURN(std::string writer, WriterId(env, config.state_dir));
  const AuditCopier copier(repository, log, keys, std::move(writer));
  absl::Status failure;
  for (const OpenedStore& store : repository.Connect()) {
    failure.Update(base::Annotate(copier.CopyTo(store), "store " + store.name));
  }
  return failure;
}

StoredAudit ReadAuditCopies(const RecordSource& source, const AuditWanted& wanted) {
  // By what a copy holds: any store and any keys will do.
  std::map<std::string, absl::Status> outcomes;
  const auto outcome_of = [&](const std::string& name) -> absl::Status& {
    return outcomes.try_emplace(name.substr(0, name.rfind('-')), absl::UnknownError("not read"))
        .first->second;
  };
  const Records records = ReadRecords(
      source, ledger::kAuditFolderEnding, kAuditKind,
      [&](const std::vector<std::string>& names) { return AuditCopiesOf(names, wanted); });
  for (const auto& [name, why] : records.unread) outcome_of(name) = why;

  StoredAudit audit{.failures = records.unlisted};
  std::set<std::string> seen;
  for (const Record& record : records.read) {
    absl::Status& outcome = outcome_of(record.name);
    if (outcome.ok()) continue;
    auto entries = OpenAuditCopy(record, source.keys, wanted);
    outcome = base::Annotate(entries.status(), record.where);
    if (!entries.ok()) continue;
    for (StoredAuditEntry& stored : *entries) {
      const AuditEntry& entry = stored.entry;
      // A state directory that was put back stores its log again, as another writer.
      const std::string identity =
          fmt::format("{} {} {} {}", stored.host, entry.at.count(), entry.command, entry.outcome);
      if (seen.insert(identity).second) audit.entries.push_back(std::move(stored));
    }
  }
  for (const auto& [copy, outcome] : outcomes) {
    if (!outcome.ok()) audit.failures.push_back(outcome);
  }
  for (const std::string& removed : RemovedAuditCopies(records, wanted)) {
    audit.failures.push_back(absl::DataLossError(fmt::format(
        "{}{}{}: this part of the audit log is missing; `repair` on its host stores it again",
        source.cluster, ledger::kAuditFolderEnding, removed)));
  }
  std::stable_sort(audit.entries.begin(), audit.entries.end(),
                   [](const auto& a, const auto& b) { return a.entry.at < b.entry.at; });
  return audit;
}

std::vector<std::string> MissingAuditCopies(const RecordSource& source) {
  const Records records =
      ReadRecords(source, ledger::kAuditFolderEnding, kAuditKind,
                  [](const std::vector<std::string>& names) { return AuditCopiesOf(names, {}); });
  std::vector<std::string> missing;
  for (const std::string& removed : RemovedAuditCopies(records, {}))
    missing.push_back(fmt::format("{}{}{}", source.cluster, ledger::kAuditFolderEnding, removed));
  return missing;
}

}  // namespace repository
