#include "repository/setup_records.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>

#include "base/status.h"
#include "base/time_text.h"
#include "config/flags.h"
#include "ledger/json.h"
#include "ledger/log_reader.h"
#include "ledger/store_id.h"
#include "repository/keys_in_force.h"
#include "repository/kit_record.h"
#include "repository/store_setup.h"

namespace repository {
namespace {

constexpr std::string_view kSetupKind = "setup";
constexpr base::Duration kOldKeeperGoneAfter = std::chrono::hours(48);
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

config::Retention LongerOf(config::Retention rules, const config::Retention& other) {
  rules.window = std::max(rules.window, other.window);
  for (const auto count :
       {&config::Retention::hourly, &config::Retention::daily, &config::Retention::weekly,
        &config::Retention::monthly, &config::Retention::keep_proven}) {
    rules.*count = std::max(rules.*count, other.*count);
  }
  return rules;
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
        if (stated.generation >= generation) rules = LongerOf(rules, stated.rules);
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

// What keepers of releases before 0.4 may ask for, since they record nothing. That is everything,
// until one was upgraded and the others are gone: under those releases its retention had applied to
// all backups.
absl::StatusOr<config::Retention> UnrecordedRetention(const Repository& loaded) {
  const ledger::Catalog& known = loaded.catalog();
  std::set<std::string> writers;
  for (const catalog::Object& object : known.inventory.objects) {
    const std::string& version = *object.keeper_version;
    if (!object.pruned && (version.starts_with("0.1.") || version.starts_with("0.2.") ||
                           version.starts_with("0.3."))) {
      writers.insert(*object.writer);
    }
  }
  size_t upgraded = writers.erase(known.own_writer);
  for (const ledger::ReadableStore& store : loaded.readable()) {
    const auto is_it = [&](const auto& failed) { return failed.first == store.name; };
    if (writers.empty() || std::ranges::any_of(known.unreadable, is_it)) continue;
    ASSIGN_OR_RETURN(const auto recorded, NewestOfWriters(loaded, *store.store));
    for (const auto& [writer, number] : recorded) upgraded += writers.erase(writer);
  }
  const catalog::Time silent_since = loaded.env().clock.Wall() - kOldKeeperGoneAfter;
  const auto may_ask_for_more = [&](const std::string& writer) {
    const auto signed_at = known.last_signed.find(writer);
    return upgraded == 0 ||
           (signed_at != known.last_signed.end() && signed_at->second > silent_since);
  };
  if (std::ranges::none_of(writers, may_ask_for_more)) return config::Retention();
  return config::Retention{.window = kUnknownWindow};
}

struct FormerStore {
  config::StoreLocation where;  // with its credentials
  config::Store store;
  bool untold = false;  // it was left earlier, and refused the record of its successors
};

std::vector<FormerStore> ParseFormerStores(std::string_view lines) {
  std::vector<FormerStore> former;
  while (const std::optional<std::string_view> line = ledger::TakeLine(&lines)) {
    config::StoreLocation where;
    bool untold = false;
    const absl::Status read = ledger::ReadJsonLine(*line, [&](ledger::Fields& in) {
      where = {in.Text("location"), in.Texts("options")};
      untold = in.Flag("untold", false);
    });
    const auto store = config::StoreAt(where.location, where.options, {});
    if (read.ok() && store.ok()) former.push_back({where, *store, untold});
  }
  return former;
}

// Empty if the stores have none, or cannot be read.
KitRecord RecordOfKeepersKit(const Repository& backups) {
  const auto kit = vault::VerifyingKey::Parse(backups.config().kit_signer);
  if (!kit.ok()) return {};
  KitFolders folders(backups);
  return ReadKitRecord(folders, *kit).value_or(std::nullopt).value_or(KitRecord());
}

// `store move` has then told that store itself.
bool KitHasMovedFrom(const Repository& backups, const config::StoreLocation& where) {
  const KitRecord record = RecordOfKeepersKit(backups);
  return record.moving_from == where || std::ranges::count(record.former_stores, where) > 0;
}

// The stores that this keeper has left all at once could not name their successors in time. Each is
// tried until it does.
absl::Status TellFormerStores(const Repository& backups,
                              absl::FunctionRef<absl::Status(stores::Store&)> tell) {
  const Environment env = backups.env();
  const std::string path =
      base::JoinPath(backups.config().state_dir, backups.cluster().name + "=stores");
  std::string now;
  std::vector<config::StoreLocation> current;
  for (const std::string& name : backups.cluster().stores) {
    const config::Store& store = *backups.config().FindStore(name);
    config::StoreLocation where = current.emplace_back(config::PortableLocation(store));
    const auto add = [&](std::string_view key, std::string_view value) {
      if (!value.empty()) where.options.push_back(fmt::format("{}={}", key, value));
    };
    if (store.credentials.source == config::Secret::Source::kFile)
      add("credentials_file", store.credentials.where);
    add("credentials_source", config::RoleName(store.role));
    add("profile", store.profile);
    add("ca_file", store.ca_file);
    now += ledger::JsonLine({{"location", where.location}, {"options", where.options}}) + "\n";
  }
  const std::string before = base::ReadFile(env.files, path).value_or("");
  if (before == now) return absl::OkStatus();

  const std::vector<FormerStore> former = ParseFormerStores(before);
  const auto stays = [&](const FormerStore& one) {
    return std::ranges::count(current, config::PortableLocation(one.store)) > 0;
  };
  const bool one_stays = std::ranges::any_of(
      former, [&](const FormerStore& one) { return !one.untold && stays(one); });
  absl::Status first;
  for (const FormerStore& one : former) {
    const config::Store& store = one.store;
    if (stays(one) || (one_stays && !one.untold)) continue;
    if (store.type == config::Store::Type::kFile && !base::Exists(env.files, store.path)) continue;
    const auto opened = OpenStore(env, store, {});
    absl::Status told = opened.status();
    if (told.ok())
      told = ledger::ReadStoreId(**opened, backups.cluster().name, backups.Deadlines()()).status();
    if (absl::IsNotFound(told)) continue;  // it has nothing that a kit could read
    if (told.ok()) told = tell(**opened);
    if (told.ok() || KitHasMovedFrom(backups, config::PortableLocation(store))) continue;
    now +=
        ledger::JsonLine(
            {{"location", one.where.location}, {"options", one.where.options}, {"untold", true}}) +
        "\n";
    first.Update(base::Annotate(
        told,
        fmt::format("the former store {} does not name its successor, so a kit reads stale "
                    "backups there. Let this keeper write to it, or edit the kit and delete {}",
                    one.where.location, path)));
  }
  if (before != now) first.Update(base::WriteFileAtomically(env.files, path, now, 0600));
  return first;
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
  ASSIGN_OR_RETURN(ReaderKeys reader, ConfiguredKeys(backups));
  KitFolders folders(backups);
  if (!backups.config().kit_signer.empty()) RETURN_IF_ERROR(AddEndorsed(folders, &reader));
  const std::vector<OpenedStore>& stores = folders.stores();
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
  config::Retention rules = loaded.cluster().retention;
  if (records.generation == 0) {
    ASSIGN_OR_RETURN(const config::Retention unrecorded, UnrecordedRetention(loaded));
    rules = LongerOf(rules, unrecorded);
  }
  return records.Longest(rules);
}

absl::Status ShortenRetention(const Repository& loaded) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(loaded.env(), loaded.config()));
  ASSIGN_OR_RETURN(const RetentionRecords records, ReadRetentions(loaded));
  StatedRetention next{.generation = 1, .rules = loaded.cluster().retention};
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
  // Only once the successors have something to be found by.
  if (!first.ok()) return first;
  first = TellFormerStores(backups, [&](stores::Store& former) {
    return RecordStoresIn(backups, former, all, writer, keys.signing);
  });
  return first;
}

std::string MissedMove(const Repository& backups) {
  const KitRecord record = RecordOfKeepersKit(backups);
  const auto has = [&](const config::StoreLocation& where) {
    return std::ranges::any_of(backups.cluster().stores, [&](const std::string& name) {
      return config::PortableLocation(*backups.config().FindStore(name)) == where;
    });
  };
  const auto left = std::ranges::find_if(record.former_stores, has);
  if (left == record.former_stores.end() || !record.successor || has(*record.successor)) return "";
  return fmt::format(
      "the backups have moved from {} to {}, so no kit reads this keeper's: run `store move` again",
      left->location, record.successor->location);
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
