#include "repository/audit_copies.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <span>

#include "base/base64.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "config/keys.h"
#include "ledger/log_reader.h"
#include "ledger/removal.h"
#include "ledger/signed.h"
#include "stores/content.h"
#include "vault/seal.h"

namespace repository {
namespace {

// A copy that is not full is replaced whenever an entry is added, so it must stay small.
constexpr size_t kEntriesPerCopy = 100;
constexpr size_t kAuditCopyBytesMax = size_t{64} << 20;
constexpr std::string_view kAuditKind = "audit";

std::string AuditFolder(const Repository& repository) {
  return repository.cluster().name + std::string(ledger::kAuditFolderEnding);
}

// "<writer>/<time>-<line>-<keys>.json", below AuditFolder.
struct AuditCopyName {
  std::string writer;
  std::string time;  // of the last entry; sorts as text
  std::string line;  // 16 digits of that entry's digest, and so of the whole chain up to it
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

// Where deleting is refused, the copies stay, like everything else in that store.
absl::Status DeleteAuditCopies(const Repository& repository, const std::string& store,
                               const std::vector<AuditCopyName>& names,
                               const ledger::evidence::AuditCopy& why) {
  if (names.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto deleting, repository.ForDeleting(store));
  for (const AuditCopyName& name : names) {
    const absl::Status deleted = ledger::Remove(*deleting, AuditFolder(repository) + name.Text(),
                                                why, repository.Deadlines()());
    if (absl::IsPermissionDenied(deleted)) break;
    RETURN_IF_ERROR(deleted);
  }
  return absl::OkStatus();
}

class AuditCopier {
 public:
  AuditCopier(const Repository& repository, const AuditLog& log, const WriterKeys& keys,
              std::string writer)
      : repository_(repository), log_(log), keys_(keys), writer_(std::move(writer)) {}

  absl::Status CopyTo(const OpenedStore& store) const {
    ASSIGN_OR_RETURN(std::vector<AuditCopyName> others,
                     ListAuditCopies(repository_, store, writer_));
    for (std::span rest = Unexpired(others); !rest.empty();) {
      const auto entries = rest.first(std::min(rest.size(), kEntriesPerCopy));
      rest = rest.subspan(entries.size());
      const AuditCopyName name = NameOf(entries.back());
      const std::string text = name.Text();
      const bool stored =
          std::erase_if(others, [&](const auto& other) { return other.Text() == text; }) > 0;
      if (stored) continue;
      const std::string longer = AuditFolder(repository_) + text;
      const absl::Status put = Put(*store.store, longer, entries);
      if (absl::IsAlreadyExists(put)) continue;  // by another process, which does the rest
      RETURN_IF_ERROR(put);
      RETURN_IF_ERROR(DeleteAuditCopies(repository_, store.name, Replaced(others, entries),
                                        {.read_back = longer}));
    }
    return absl::OkStatus();
  }

 private:
  // The copies before the first one that is stored have expired. Their dates would not tell: the
  // clock may have been set back.
  std::span<const AuditEntry> Unexpired(const std::vector<AuditCopyName>& stored) const {
    std::set<std::string> lines;
    for (const AuditCopyName& name : stored) lines.insert(name.line);
    const std::span<const AuditEntry> all = log_.entries;
    for (size_t i = 0; i < all.size(); ++i) {
      if (lines.contains(all[i].sha256.substr(0, 16))) return all.subspan(i - i % kEntriesPerCopy);
    }
    return all;
  }

  AuditCopyName NameOf(const AuditEntry& last) const {
    // With new keys everything is copied again.
    std::string keys = keys_.signing.verifying_key().ToString();
    for (const std::string& recipient : repository_.config().encryption.recipients)
      keys += recipient;
    return {.writer = writer_,
            .time = base::CompactUtc(last.at),
            .line = last.sha256.substr(0, 16),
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

  absl::Status Put(stores::Store& store, const std::string& name,
                   std::span<const AuditEntry> entries) const {
    const std::string host = HostName();
    std::string sealed;
    vault::StringSink to_sealed(&sealed, kAuditCopyBytesMax / 2);
    ASSIGN_OR_RETURN(const auto sink,
                     vault::SealingSink::Open(keys_.seal, repository_.env().random, to_sealed));
    for (const AuditEntry& entry : entries) {
      // Earlier releases recorded a pasted private key.
      const bool secret = config::HoldsPrivateKey(entry.command);
      nlohmann::json line = {{"at", base::Rfc3339(entry.at)},
                             {"host", host},
                             {"who", entry.who},
                             {"command", secret ? "REDACTED" : entry.command},
                             {"outcome", entry.outcome}};
      if (!entry.restored.empty()) line["restored"] = entry.restored;
      RETURN_IF_ERROR(
          sink->Write(line.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace) + "\n"));
    }
    RETURN_IF_ERROR(sink->Finish());
    const std::string bytes = ledger::SignJson(
        kAuditKind, name,
        {{"encrypted", !keys_.seal.recipients.empty()}, {"entries", base::EncodeBase64(sealed)}},
        keys_.signing);
    RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), repository_.Deadlines()()));
    return stores::VerifyObject(store, name, bytes.size(), base::Sha256(bytes),
                                repository_.Deadlines()());
  }

  const Repository& repository_;
  const AuditLog& log_;
  const WriterKeys& keys_;
  const std::string writer_;
};

// Returns the lines of a copy.
absl::StatusOr<std::string> OpenAuditCopy(const std::string& name, std::string_view bytes,
                                          const ReaderKeys& keys, bool trust_any_signer) {
  ledger::Trusted trusted = keys.trusted;
  const std::optional<vault::VerifyingKey> named = ledger::KeyNamedBy(bytes);
  if (trust_any_signer && named.has_value() && std::ranges::count(keys.revoked, *named) == 0) {
    trusted.push_back(*named);
  }
  ASSIGN_OR_RETURN(const std::string_view line,
                   ledger::SignedLine(kAuditKind, name, bytes, trusted));
  const nlohmann::json copy = ParseFlatJson(line);
  const std::optional<std::string> sealed = base::DecodeBase64(TextField(copy, "entries"));
  if (!sealed.has_value() || !copy.contains("encrypted"))
    return absl::DataLossError("it is malformed");

  vault::StringSource from(*sealed);
  ASSIGN_OR_RETURN(
      const auto source,
      vault::OpeningSource::Open({.encrypted = copy["encrypted"] != false}, keys.identities, from));
  std::string lines;
  vault::StringSink to_lines(&lines, kAuditCopyBytesMax);
  RETURN_IF_ERROR(vault::Copy(*source, to_lines).status());
  return lines;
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

absl::Status ExpireAuditCopies(const Repository& loaded) {
  // A log that cannot be read may record an older snapshot.
  const ledger::Catalog& known = loaded.catalog();
  if (!known.findings.empty() || !known.unreadable.empty()) return absl::OkStatus();
  std::optional<catalog::Time> oldest;
  for (const catalog::Object& object : known.inventory.objects) {
    if (object.kind != catalog::Kind::kFull || object.pruned) continue;
    oldest = std::min(oldest.value_or(loaded.env().clock.Wall()), object.first_seen.from);
  }
  if (!oldest.has_value()) return absl::OkStatus();

  const std::string kept_from = base::CompactUtc(*oldest);
  const auto expire = [&](const OpenedStore& store) -> absl::Status {
    ASSIGN_OR_RETURN(std::vector<AuditCopyName> names, ListAuditCopies(loaded, store, ""));
    std::erase_if(names, [&](const AuditCopyName& name) { return name.time >= kept_from; });
    return DeleteAuditCopies(loaded, store.name, names, {.kept_from = kept_from});
  };
  absl::Status failure;
  for (const OpenedStore& store : loaded.stores()) {
    failure.Update(base::Annotate(expire(store), "store " + store.name));
  }
  return failure;
}

absl::StatusOr<StoredAudit> ReadAuditCopies(const Repository& repository, bool trust_any_signer) {
  ASSIGN_OR_RETURN(const ReaderKeys keys, LoadReaderKeys(repository.env(), repository.config()));
  StoredAudit audit;
  std::set<std::string> seen;
  const auto read = [&](stores::Store& store, const AuditCopyName& copy) -> absl::Status {
    const std::string name = AuditFolder(repository) + copy.Text();
    ASSIGN_OR_RETURN(const std::string bytes,
                     stores::GetBytes(store, name, kAuditCopyBytesMax, repository.Deadlines()()));
    ASSIGN_OR_RETURN(const std::string lines, OpenAuditCopy(name, bytes, keys, trust_any_signer));
    std::string_view rest = lines;
    while (const std::optional<std::string_view> line = ledger::TakeLine(&rest)) {
      const nlohmann::json fields = ParseFlatJson(*line);
      const std::optional<AuditEntry> entry = AuditEntryOf(fields);
      if (!entry.has_value()) return absl::DataLossError("an entry is malformed");
      if (!seen.insert(fmt::format("{} {} {} {}", copy.writer, entry->at.count(), entry->command,
                                   entry->outcome))
               .second)
        continue;
      audit.entries.push_back(
          {.writer = copy.writer, .host = TextField(fields, "host"), .entry = *entry});
    }
    return absl::OkStatus();
  };

  // By what a copy holds: any store and any keys will do.
  std::map<std::string, absl::Status> outcomes;
  for (const OpenedStore& store : repository.Connect()) {
    const auto names = ListAuditCopies(repository, store, "");
    if (!names.ok()) {
      audit.failures.push_back(base::MakeStatus(absl::StatusCode::kUnavailable, "store {}: {}",
                                                store.name, base::Message(names.status())));
      continue;
    }
    for (const AuditCopyName& name : *names) {
      const auto [outcome, is_new] = outcomes.try_emplace(name.writer + name.line);
      if (!is_new && outcome->second.ok()) continue;
      outcome->second = base::Annotate(
          read(*store.store, name),
          fmt::format("{}{} in store {}", AuditFolder(repository), name.Text(), store.name));
    }
  }
  for (const auto& [copy, outcome] : outcomes) {
    if (!outcome.ok()) audit.failures.push_back(outcome);
  }
  std::stable_sort(audit.entries.begin(), audit.entries.end(),
                   [](const auto& a, const auto& b) { return a.entry.at < b.entry.at; });
  return audit;
}

}  // namespace repository
