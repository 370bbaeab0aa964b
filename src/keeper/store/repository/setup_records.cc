#include "repository/setup_records.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>

#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"
#include "ledger/log_reader.h"
#include "ledger/store_id.h"

namespace repository {
namespace {

constexpr std::string_view kSetupKind = "setup";
constexpr size_t kSetupBytesMax = size_t{256} << 10;

std::string RetentionPrefix(const Repository& backups) {
  return backups.cluster().name + "=setup/retention/";
}

absl::StatusOr<std::string> ReadSetupLine(const Repository& backups, stores::Store& store,
                                          const std::string& name, const ledger::Trusted& trusted) {
  ASSIGN_OR_RETURN(const std::string bytes,
                   stores::GetBytes(store, name, kSetupBytesMax, backups.Deadlines()()));
  ASSIGN_OR_RETURN(const std::string_view line,
                   ledger::SignedLine(kSetupKind, name, bytes, trusted));
  return std::string(line);
}

// False for a record that is damaged or another signer's; an error if the store does not tell.
absl::StatusOr<bool> IsSignedBy(const Repository& backups, stores::Store& store,
                                const std::string& name, const ledger::Trusted& signers) {
  const auto bytes = stores::GetBytes(store, name, kSetupBytesMax, backups.Deadlines()());
  if (bytes.ok()) return ledger::SignedLine(kSetupKind, name, *bytes, signers).ok();
  if (absl::IsNotFound(bytes.status()) || absl::IsResourceExhausted(bytes.status())) return false;
  return bytes.status();
}

absl::Status PutSetupRecord(const Repository& backups, stores::Store& store,
                            const std::string& name, nlohmann::json fields,
                            const vault::SigningKey& key) {
  const std::string bytes = ledger::SignJson(kSetupKind, name, std::move(fields), key);
  const absl::Status put = store.Put(name, stores::BytesContent(bytes), backups.Deadlines()());
  return absl::IsAlreadyExists(put) ? absl::OkStatus() : put;  // of another keeper or process
}

// "<n>-<n>-….json". No number exceeds 32 bits, so none overflows as a time.
template <size_t N>
std::optional<std::array<uint32_t, N>> NumbersOfName(std::string_view name) {
  std::array<uint32_t, N> numbers{};
  std::string_view rest = name;
  for (uint32_t& number : numbers) {
    const auto [end, error] = std::from_chars(rest.data(), rest.data() + rest.size(), number);
    if (error != std::errc() || end == rest.data() + rest.size()) return std::nullopt;
    rest.remove_prefix(static_cast<size_t>(end - rest.data()) + 1);
  }
  if (name != fmt::format("{}.json", fmt::join(numbers, "-"))) return std::nullopt;
  return numbers;
}

// The name says all, so a record holds even if its content is damaged. To keep more needs no
// signature; only a new generation, which voids the earlier ones, does.
struct StatedRetention {
  uint32_t generation = 0;
  config::Retention rules;

  std::string Name() const {
    return fmt::format("{}-{}-{}-{}-{}-{}-{}.json", generation,
                       std::chrono::ceil<std::chrono::seconds>(rules.window).count(), rules.hourly,
                       rules.daily, rules.weekly, rules.monthly, rules.keep_proven);
  }
};

// By name below RetentionPrefix.
absl::StatusOr<std::map<std::string, StatedRetention>> ListRetentions(const Repository& backups,
                                                                      stores::Store& store) {
  const std::string prefix = RetentionPrefix(backups);
  std::map<std::string, StatedRetention> all;
  const auto add = [&](const stores::ObjectInfo& object) {
    const std::string name = object.name.substr(prefix.size());
    const auto n = NumbersOfName<7>(name);
    if (!n.has_value()) return;
    all[name] = {.generation = (*n)[0],
                 .rules = {.window = std::chrono::seconds((*n)[1]),
                           .hourly = (*n)[2],
                           .daily = (*n)[3],
                           .weekly = (*n)[4],
                           .monthly = (*n)[5],
                           .keep_proven = (*n)[6]}};
  };
  RETURN_IF_ERROR(ledger::ListAll(store, prefix, backups.Deadlines(), add));
  return all;
}

struct RetentionRecords {
  std::map<std::string, std::map<std::string, StatedRetention>> by_store;
  uint32_t generation = 0;  // the highest with a trusted signature

  absl::Status Add(const Repository& backups, const std::string& name, stores::Store& store,
                   const ledger::Trusted& trusted) {
    ASSIGN_OR_RETURN(auto all, ListRetentions(backups, store));
    for (const auto& [file, stated] : all) {
      if (stated.generation <= generation) continue;
      ASSIGN_OR_RETURN(const bool counts,
                       IsSignedBy(backups, store, RetentionPrefix(backups) + file, trusted));
      if (counts) generation = stated.generation;
    }
    by_store[name] = std::move(all);
    return absl::OkStatus();
  }

  config::Retention Longest(config::Retention rules) const {
    for (const auto& [store, all] : by_store) {
      for (const auto& [file, stated] : all) {
        if (stated.generation < generation) continue;
        rules.window = std::max(rules.window, stated.rules.window);
        for (const auto count :
             {&config::Retention::hourly, &config::Retention::daily, &config::Retention::weekly,
              &config::Retention::monthly, &config::Retention::keep_proven}) {
          rules.*count = std::max(rules.*count, stated.rules.*count);
        }
      }
    }
    return rules;
  }
};

absl::StatusOr<RetentionRecords> ReadRetentions(const Repository& loaded) {
  RetentionRecords records;
  for (const ledger::ReadableStore& store : loaded.readable()) {
    const auto is_it = [&](const auto& failed) { return failed.first == store.name; };
    if (std::ranges::any_of(loaded.catalog().unreadable, is_it)) continue;
    RETURN_IF_ERROR(
        base::Annotate(records.Add(loaded, store.name, *store.store, loaded.keys().trusted),
                       "cannot read the retention in store " + store.name));
  }
  return records;
}

// "<writer>/<number>.json" below OtherStoresPrefix: the highest number of each writer.
absl::StatusOr<std::map<std::string, uint32_t>> NewestOfWriters(const Repository& backups,
                                                                stores::Store& store) {
  const std::string prefix = OtherStoresPrefix(backups.cluster().name);
  std::map<std::string, uint32_t> newest;
  const auto add = [&](const stores::ObjectInfo& object) {
    const std::string name = object.name.substr(prefix.size());
    const size_t slash = name.find('/');
    const auto number = NumbersOfName<1>(std::string_view(name).substr(slash + 1));
    if (slash == std::string::npos || !number.has_value()) return;
    uint32_t& highest = newest[name.substr(0, slash)];
    highest = std::max(highest, number->front());
  };
  RETURN_IF_ERROR(ledger::ListAll(store, prefix, backups.Deadlines(), add));
  return newest;
}

std::string OtherStoresName(const Repository& backups, const std::string& writer, uint32_t number) {
  return fmt::format("{}{}/{}.json", OtherStoresPrefix(backups.cluster().name), writer, number);
}

absl::StatusOr<OtherStores> ReadOtherStoresRecord(const Repository& backups, stores::Store& store,
                                                  const std::string& name,
                                                  const ledger::Trusted& trusted) {
  ASSIGN_OR_RETURN(const std::string line, ReadSetupLine(backups, store, name, trusted));
  OtherStores record;
  RETURN_IF_ERROR(ledger::ReadJsonLine(line, [&](ledger::Fields& in) {
    record.at = in.Moment("at");
    in.Objects("stores", [&](ledger::Fields& one) {
      record.stores.push_back(
          {.id = one.Text("id"), .where = {one.Text("location"), one.Texts("options")}});
    });
  }));
  return record;
}

absl::Status RecordStoresIn(const Repository& backups, stores::Store& store,
                            const OtherStores& others, const std::string& writer,
                            const vault::SigningKey& key) {
  ASSIGN_OR_RETURN(auto newest, NewestOfWriters(backups, store));
  if (newest.contains(writer)) {
    const auto last = ReadOtherStoresRecord(
        backups, store, OtherStoresName(backups, writer, newest[writer]), {key.verifying_key()});
    const auto is_same = [](const OtherStores::Store& then, const OtherStores::Store& now) {
      return then.where == now.where && (now.id.empty() || then.id == now.id);
    };
    if (last.ok() && std::ranges::equal(last->stores, others.stores, is_same))
      return absl::OkStatus();
  }
  nlohmann::json list = nlohmann::json::array();
  for (const OtherStores::Store& one : others.stores) {
    list.push_back(
        {{"id", one.id}, {"location", one.where.location}, {"options", one.where.options}});
  }
  return PutSetupRecord(backups, store, OtherStoresName(backups, writer, newest[writer] + 1),
                        {{"at", base::Rfc3339(others.at)}, {"stores", list}}, key);
}

}  // namespace

std::string OtherStoresPrefix(const std::string& cluster) { return cluster + "=setup/stores/"; }

absl::Status RecordRetention(const Repository& backups) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  ASSIGN_OR_RETURN(const ReaderKeys reader, LoadReaderKeys(backups.env(), backups.config()));
  const std::vector<OpenedStore> stores = backups.Connect();
  RetentionRecords records;
  absl::Status first;
  for (const OpenedStore& store : stores) {
    first.Update(base::Annotate(store.status.ok()
                                    ? records.Add(backups, store.name, *store.store, reader.trusted)
                                    : store.status,
                                "store " + store.name));
  }
  // With what others ask for, so that each store knows it while another is away.
  const std::string name =
      StatedRetention{records.generation, records.Longest(backups.cluster().retention)}.Name();
  for (const OpenedStore& store : stores) {
    const auto listed = records.by_store.find(store.name);
    if (listed == records.by_store.end() || listed->second.contains(name)) continue;
    first.Update(
        base::Annotate(PutSetupRecord(backups, *store.store, RetentionPrefix(backups) + name,
                                      nlohmann::json::object(), keys.signing),
                       "store " + store.name));
  }
  return first;
}

absl::StatusOr<config::Retention> RetentionInForce(const Repository& loaded) {
  ASSIGN_OR_RETURN(const RetentionRecords records, ReadRetentions(loaded));
  return records.Longest(loaded.cluster().retention);
}

absl::Status ShortenRetention(const Repository& loaded) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(loaded.env(), loaded.config()));
  ASSIGN_OR_RETURN(const RetentionRecords records, ReadRetentions(loaded));
  StatedRetention next{.rules = loaded.cluster().retention};
  for (const auto& [store, all] : records.by_store) {
    for (const auto& [file, stated] : all) {
      if (stated.generation == UINT32_MAX) {
        return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                                "no keeper wrote {}{} in store {}: delete it",
                                RetentionPrefix(loaded), file, store);
      }
      next.generation = std::max(next.generation, stated.generation + 1);
    }
  }
  for (const ledger::ReadableStore& store : loaded.readable()) {
    RETURN_IF_ERROR(
        base::Annotate(PutSetupRecord(loaded, *store.store, RetentionPrefix(loaded) + next.Name(),
                                      nlohmann::json::object(), keys.signing),
                       "store " + store.name));
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> HasRetentionOf(const Repository& backups, stores::Store& store,
                                    const ledger::Trusted& signers) {
  ASSIGN_OR_RETURN(const auto all, ListRetentions(backups, store));
  for (const auto& [file, stated] : all) {
    ASSIGN_OR_RETURN(const bool theirs,
                     IsSignedBy(backups, store, RetentionPrefix(backups) + file, signers));
    if (theirs) return true;
  }
  return false;
}

absl::Status RecordStores(const Repository& backups) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  ASSIGN_OR_RETURN(const std::string writer, WriterId(backups.env(), backups.config().state_dir));
  const std::vector<OpenedStore> stores = backups.Connect();
  OtherStores all{.at = backups.env().clock.Wall()};
  for (const OpenedStore& store : stores) {
    OtherStores::Store& one = all.stores.emplace_back();
    one.where = config::PortableLocation(*backups.config().FindStore(store.name));
    if (store.status.ok() && stores.size() > 1) {
      one.id = ledger::ReadStoreId(*store.store, backups.cluster().name, backups.Deadlines()())
                   .value_or("");
    }
  }
  absl::Status first;
  for (size_t i = 0; i < stores.size(); ++i) {
    OtherStores others = all;
    others.stores.erase(others.stores.begin() + static_cast<ptrdiff_t>(i));
    first.Update(base::Annotate(stores[i].status.ok() ? RecordStoresIn(backups, *stores[i].store,
                                                                       others, writer, keys.signing)
                                                      : stores[i].status,
                                "store " + stores[i].name));
  }
  return first;
}

absl::StatusOr<std::vector<absl::StatusOr<OtherStores>>> ReadOtherStores(
    const Repository& backups, stores::Store& store, const ledger::Trusted& trusted) {
  ASSIGN_OR_RETURN(const auto newest, NewestOfWriters(backups, store));
  std::vector<absl::StatusOr<OtherStores>> records;
  for (const auto& [writer, number] : newest) {
    const std::string name = OtherStoresName(backups, writer, number);
    records.push_back(ReadOtherStoresRecord(backups, store, name, trusted));
    if (!records.back().ok()) records.back() = base::Annotate(records.back().status(), name);
  }
  return records;
}

}  // namespace repository
