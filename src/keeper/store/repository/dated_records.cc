#include "repository/dated_records.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <utility>

#include "base/base64.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"
#include "ledger/log_reader.h"
#include "ledger/signed.h"
#include "repository/keys_in_force.h"
#include "stores/content.h"
#include "vault/seal.h"

namespace repository {
namespace {

constexpr size_t kDatedRecordBytesMax = size_t{64} << 20;
// A record may be replaced by a longer one between the listing and the request for it.
constexpr int kListingsMax = 3;

// Below `prefix`, sorted.
absl::StatusOr<std::vector<std::string>> ListRecordNames(const OpenedStore& store,
                                                         const std::string& prefix,
                                                         const ledger::NextDeadline& deadline) {
  RETURN_IF_ERROR(store.status);
  std::vector<std::string> names;
  RETURN_IF_ERROR(
      ledger::ListAll(*store.store, prefix, deadline, [&](const stores::ObjectInfo& object) {
        if (object.name.ends_with(".json")) names.push_back(object.name.substr(prefix.size()));
      }));
  return names;
}

absl::StatusOr<std::string> FetchRecord(const RecordSource& source, stores::Store& store,
                                        std::string_view kind, const std::string& name) {
  const auto bytes = stores::GetBytes(store, name, kDatedRecordBytesMax, source.deadline());
  if (absl::IsResourceExhausted(bytes.status())) return absl::DataLossError("it exceeds 64 MiB");
  // That code is for a signer that is not trusted.
  if (absl::IsPermissionDenied(bytes.status()))
    return absl::UnavailableError(bytes.status().message());
  RETURN_IF_ERROR(bytes.status());
  ledger::Trusted trusted = source.keys.trusted;
  if (source.trust_any_signer) {
    const std::optional<vault::VerifyingKey> named = ledger::KeyNamedBy(*bytes);
    if (named.has_value() && std::ranges::count(source.keys.revoked, *named) == 0)
      trusted.push_back(*named);
  }
  ASSIGN_OR_RETURN(const std::string_view line, ledger::SignedLine(kind, name, *bytes, trusted));
  return std::string(line);
}

Records ReadRecordsOnce(const RecordSource& source, const std::string& prefix,
                        std::string_view kind, ChooseRecords choose) {
  Records records;
  std::set<std::string> all;
  std::vector<std::pair<const OpenedStore*, std::vector<std::string>>> listings;
  for (const OpenedStore& store : source.stores) {
    auto names = ListRecordNames(store, prefix, source.deadline);
    if (!names.ok()) {
      records.unlisted.push_back(base::MakeStatus(absl::StatusCode::kUnavailable, "store {}: {}",
                                                  store.name, base::Message(names.status())));
      continue;
    }
    all.insert(names->begin(), names->end());
    listings.emplace_back(&store, *std::move(names));
  }
  const std::vector<std::string> chosen_in_order = choose({all.begin(), all.end()});
  const std::set<std::string> chosen(chosen_in_order.begin(), chosen_in_order.end());

  std::map<std::pair<std::string, std::string>, std::string> wheres;  // by name and line
  for (auto& listing : listings) {
    const OpenedStore& store = *listing.first;
    std::vector<std::string>& names = listing.second;
    std::erase_if(names, [&](const std::string& name) { return !chosen.contains(name); });
    std::vector<absl::StatusOr<std::string>> lines(names.size());
    ForEachRecord(*store.store, names.size(), [&](size_t i) {
      lines[i] = FetchRecord(source, *store.store, kind, prefix + names[i]);
    });
    for (size_t i = 0; i < names.size(); ++i) {
      const std::string where = fmt::format("{}{} in store {}", prefix, names[i], store.name);
      if (lines[i].ok()) {
        wheres.try_emplace({names[i], *std::move(lines[i])}, where);
      } else {
        records.unread.try_emplace(names[i], base::Annotate(lines[i].status(), where));
      }
    }
  }
  for (const auto& [content, where] : wheres) {
    records.unread.erase(content.first);
    records.read.push_back({content.first, content.second, where});
  }
  return records;
}

// A week without any of the `dates` does not count: a clock that is ahead, perhaps since the
// keeper's first start, makes everything old and leaves such weeks.
catalog::Time RecordsKeptFrom(const std::set<std::string>& dates, catalog::Time now) {
  constexpr base::Duration kWeek = std::chrono::days(7);
  catalog::Time kept_from = now - kRecordsKeptFor;
  for (catalog::Time end = now; end > kept_from && kept_from > catalog::Time(0); end -= kWeek) {
    if (dates.lower_bound(base::CompactUtc(end - kWeek)) ==
        dates.upper_bound(base::CompactUtc(end)))
      kept_from -= kWeek;
  }
  return std::max(kept_from, catalog::Time(0));
}

absl::Status ExpireInStore(const Repository& backups, const OpenedStore& store, catalog::Time now,
                           catalog::Time oldest_snapshot) {
  std::map<std::string_view, std::multimap<std::string, std::string>> folders;  // names by date
  std::set<std::string> dates;
  for (const std::string_view folder :
       {ledger::kAuditFolderEnding, ledger::kVerdictsFolderEnding, ledger::kDrillsFolderEnding}) {
    const std::string prefix = backups.cluster().name + std::string(folder);
    ASSIGN_OR_RETURN(const auto names, ListRecordNames(store, prefix, backups.Deadlines()));
    for (const std::string& name : names) {
      const std::string file = base::BaseName(name);
      // What has another form of name is not ours, and is left alone.
      if (file.size() <= 16 || file[8] != 'T' || file[15] != 'Z') continue;
      folders[folder].emplace(*dates.insert(file.substr(0, 16)).first, prefix + name);
    }
  }
  const catalog::Time from = RecordsKeptFrom(dates, now);
  absl::Status failure;
  for (const auto& [folder, by_date] : folders) {
    const std::string kept_from = base::CompactUtc(
        folder == ledger::kAuditFolderEnding ? std::min(from, oldest_snapshot) : from);
    std::vector<std::string> expired;
    for (const auto& [date, name] : by_date) {
      if (date < kept_from) expired.push_back(name);
    }
    failure.Update(DeleteRecords(backups, store.name, expired, {.kept_from = kept_from}));
  }
  return failure;
}

}  // namespace

absl::StatusOr<RecordSource> OpenRecords(const Repository& backups, bool trust_any_signer) {
  if (!backups.cluster().unusable.empty())
    return absl::UnavailableError(backups.cluster().unusable);
  ASSIGN_OR_RETURN(ReaderKeys keys, KeysInForce(backups));
  return RecordSource{.cluster = backups.cluster().name,
                      .stores = backups.Connect(),
                      .keys = std::move(keys),
                      .trust_any_signer = trust_any_signer,
                      .deadline = backups.Deadlines()};
}

RecordSource RecordsOf(const Repository& loaded) {
  RecordSource source{.cluster = loaded.cluster().name,
                      .stores = loaded.stores(),
                      .keys = loaded.keys(),
                      .deadline = loaded.Deadlines()};
  source.keys.trusted = loaded.catalog().trusted;
  for (const auto& unreachable : loaded.Unreachable()) {
    std::erase_if(source.stores,
                  [&](const OpenedStore& store) { return store.name == unreachable.first; });
  }
  return source;
}

Records ReadRecords(const RecordSource& source, std::string_view folder, std::string_view kind,
                    ChooseRecords choose) {
  const auto vanished = [](const auto& unread) { return absl::IsNotFound(unread.second); };
  for (int listings = 1;; ++listings) {
    Records records = ReadRecordsOnce(source, source.cluster + std::string(folder), kind, choose);
    if (listings == kListingsMax || std::ranges::none_of(records.unread, vanished)) return records;
  }
}

Records ReadRecords(const RecordSource& source, std::string_view folder, std::string_view kind,
                    catalog::Time since, catalog::Time until) {
  const std::string first = base::CompactUtc(since), last = base::CompactUtc(until);
  return ReadRecords(source, folder, kind, [&](std::vector<std::string> names) {
    std::erase_if(names, [&](const std::string& name) {
      return name < first || name.substr(0, last.size()) > last;
    });
    return names;
  });
}

absl::Status PutRecord(const Repository& backups, std::string_view folder, std::string_view kind,
                       const std::string& name, const nlohmann::json& record) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  const std::string object = fmt::format("{}{}{}", backups.cluster().name, folder, name);
  const std::string bytes = ledger::SignJson(kind, object, record, keys.signing);
  absl::Status outcome = absl::UnavailableError("the cluster has no store");
  for (const OpenedStore& store : backups.Connect()) {
    const absl::Status put =
        store.status.ok()
            ? store.store->Put(object, stores::BytesContent(bytes), backups.Deadlines()())
            : store.status;
    if (!outcome.ok()) outcome = base::Annotate(put, "store " + store.name);
  }
  return outcome;
}

absl::Status DeleteRecords(const Repository& backups, const std::string& store,
                           const std::vector<std::string>& names,
                           const ledger::evidence::DatedRecord& why) {
  if (names.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto deleting, backups.ForDeleting(store));
  for (const std::string& name : names) {
    const absl::Status deleted = ledger::Remove(*deleting, name, why, backups.Deadlines()());
    if (absl::IsPermissionDenied(deleted)) break;
    RETURN_IF_ERROR(deleted);
  }
  return absl::OkStatus();
}

absl::Status ExpireRecords(const Repository& loaded, catalog::Time now) {
  // A log that cannot be read may record an older snapshot.
  const ledger::Catalog& known = loaded.catalog();
  if (!known.findings.empty() || !known.unreadable.empty()) return absl::OkStatus();
  catalog::Time oldest_snapshot = now;
  for (const catalog::Object& object : known.inventory.objects) {
    if (object.kind == catalog::Kind::kFull && !object.pruned)
      oldest_snapshot = std::min(oldest_snapshot, object.first_seen.from);
  }
  absl::Status failure;
  for (const OpenedStore& store : loaded.stores()) {
    const absl::Status own = ExpireInStore(loaded, store, now, oldest_snapshot);
    failure.Update(base::Annotate(own, "store " + store.name));
  }
  return failure;
}

void ForEachRecord(stores::Store& store, size_t count, absl::FunctionRef<void(size_t)> each) {
  stores::ForEachInParallel(store, count, [&](size_t i) {
    each(i);
    return absl::OkStatus();
  }).IgnoreError();  // it has no errors of its own
}

uint64_t MillisecondsOf(base::Duration span) {
  return static_cast<uint64_t>(
      std::chrono::ceil<std::chrono::milliseconds>(std::max(span, base::Duration(0))).count());
}

std::optional<base::Duration> ReadMilliseconds(ledger::Fields& in, std::string_view name) {
  constexpr uint64_t kTenYears = uint64_t{3653} * 86'400'000;
  if (!in.Has(name)) return std::nullopt;
  return std::chrono::milliseconds(std::min(in.Count(name), kTenYears));
}

absl::StatusOr<std::string> SealText(std::string_view text, const vault::SealOptions& seal,
                                     base::Random& random) {
  std::string sealed;
  vault::StringSink to_sealed(&sealed, kDatedRecordBytesMax / 2);
  ASSIGN_OR_RETURN(const auto sink, vault::SealingSink::Open(seal, random, to_sealed));
  RETURN_IF_ERROR(sink->Write(text));
  RETURN_IF_ERROR(sink->Finish());
  return base::EncodeBase64(sealed);
}

absl::StatusOr<std::string> OpenText(std::string_view sealed, bool encrypted,
                                     const ReaderKeys& keys) {
  const std::optional<std::string> bytes = base::DecodeBase64(sealed);
  if (!bytes.has_value()) return absl::DataLossError("it is malformed");
  vault::StringSource from(*bytes);
  ASSIGN_OR_RETURN(const auto source,
                   vault::OpeningSource::Open({.encrypted = encrypted}, keys.identities, from));
  std::string text;
  vault::StringSink to_text(&text, kDatedRecordBytesMax);
  RETURN_IF_ERROR(vault::Copy(*source, to_text).status());
  return text;
}

}  // namespace repository
