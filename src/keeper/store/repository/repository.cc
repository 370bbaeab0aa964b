#include "repository/repository.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"
#include "ledger/sidecars.h"
#include "repository/heal.h"
#include "repository/keys_in_force.h"
#include "repository/kit_drills.h"
#include "repository/notes.h"

namespace repository {
namespace {

// Empty where the state directory has none: a reader must not make one.
std::string ExistingWriterId(base::Files& files, const std::string& state_dir) {
  const std::string id = base::ReadFile(files, base::JoinPath(state_dir, "writer")).value_or("");
  return id.substr(0, id.find('\n'));
}

bool NeedsKeyring(const catalog::Inventory& inventory, const ReaderKeys& keys) {
  std::set<std::string> held;
  for (const vault::Identity& identity : keys.identities)
    held.insert(identity.recipient().ToString());
  return !held.empty() && std::ranges::any_of(inventory.objects, [&](const catalog::Object& o) {
    return !o.recipients->empty() &&
           std::ranges::none_of(*o.recipients, [&](const auto& one) { return held.contains(one); });
  });
}

}  // namespace

// Buckets stay open. A directory is opened at each reading: its disk may have been unmounted.
struct Repository::Connections {
  KitFileCache kit_files;
  base::Mutex mutex;
  std::map<std::string, std::shared_ptr<stores::Store>> buckets ABSL_GUARDED_BY(mutex);

  OpenedStore Open(Environment env, const config::Config& config, const std::string& name) {
    const base::MutexLock lock(mutex);
    if (const auto open = buckets.find(name); open != buckets.end())
      return {name, open->second, {}};
    OpenedStore opened = OpenStores(env, config, {.stores = {name}}).front();
    if (opened.store != nullptr && config.FindStore(name)->type == config::Store::Type::kS3) {
      buckets[name] = opened.store;
    }
    return opened;
  }
};

Repository Repository::Of(Environment env, const config::Config& config,
                          const config::Cluster& cluster, const OpenOptions& options) {
  return Repository(std::make_shared<const Source>(
      Source{env, config, cluster, std::make_shared<Connections>(), options, {}, {}, {}, {}}));
}

absl::StatusOr<Repository> Repository::Open(Environment env, const config::Config& config,
                                            const config::Cluster& cluster,
                                            const OpenOptions& options) {
  return Of(env, config, cluster).Read(options);
}

std::vector<OpenedStore> Repository::Connect() const {
  return OpenStores(env(), config(), cluster());
}

absl::StatusOr<std::shared_ptr<stores::Store>> Repository::ForDeleting(
    const std::string& store) const {
  return OpenForPruning(env(), config(), store);
}

absl::StatusOr<std::unique_ptr<ledger::LogWriter>> Repository::OpenLog(
    const ledger::Place& place, const vault::SigningKey& key) const {
  return ledger::LogWriter::Open(env().files, env().clock, LogsDir(config()), place, key);
}

absl::StatusOr<Repository> Repository::Read(const OpenOptions& options) const {
  if (!cluster().unusable.empty()) return absl::UnavailableError(cluster().unusable);
  std::vector<OpenedStore> stores;
  for (const std::string& name : cluster().stores) {
    if (!options.only_store.empty() && name != options.only_store) continue;
    stores.push_back(source_->connections->Open(env(), config(), name));
  }
  RETURN_IF_ERROR(Readable(stores).status());

  absl::StatusOr<ReaderKeys> keys = ConfiguredKeys(*this);
  if (!keys.ok()) return absl::PermissionDeniedError(keys.status().message());
  if (keys->trusted.empty() && !options.trust_any_signer) {
    return absl::PermissionDeniedError(
        "no signing key is trusted: give --kit, signing_key_file or trusted_signers "
        "(--trusted-signer), or, if all are lost, --trust-any-signer");
  }

  Source source{env(), config(), cluster(), source_->connections, options, {}, {}, {}, {}};
  KitFolders folders(Repository(std::make_shared<const Source>(source)), std::move(stores));
  if (!config().kit_signer.empty()) {
    RETURN_IF_ERROR(AddEndorsed(folders, &*keys));
    source.kit_drills = ReadKitDrills(folders, keys->trusted);
  }
  source.stores = folders.stores();
  ASSIGN_OR_RETURN(source.readable, Readable(source.stores));
  source.keys = *std::move(keys);
  ASSIGN_OR_RETURN(ledger::Catalog loaded, source.Load());
  if (NeedsKeyring(loaded.inventory, source.keys)) {
    for (const auto& [store, why] : loaded.unreadable) folders.LeaveOut(store, why);
    AddKeyring(folders, &source.keys);
  }
  for (std::string& warning : folders.TakeWarnings()) loaded.warnings.push_back(std::move(warning));

  Repository repository(std::make_shared<const Source>(std::move(source)));
  repository.catalog_ = std::move(loaded);
  return repository;
}

KitFileCache& Repository::kit_files() const { return source_->connections->kit_files; }

absl::StatusOr<ledger::Catalog> Repository::Source::Load() const {
  // A catalog that is only shown tells what another machine could restore, so this machine's logs
  // add nothing to it.
  const bool only_shown = options.mark_missing && !options.recheck_damage;
  ledger::LoadOptions load{.trusted = keys.trusted,
                           .trust_any_signer = options.trust_any_signer,
                           .timeout = options.timeout,
                           .cancelled = options.cancelled,
                           .mark_missing = options.mark_missing,
                           .files = only_shown || options.stores_alone ? nullptr : &env.files,
                           .logs_dir = LogsDir(config),
                           .revoked = keys.revoked,
                           .thorough = options.thorough,
                           .own_writer = ExistingWriterId(env.files, config.state_dir)};
  ASSIGN_OR_RETURN(
      ledger::Catalog loaded,
      ledger::LoadCatalog(env.clock, readable,
                          options.stored_as.empty() ? cluster.name : options.stored_as, load));
  if (options.recheck_damage) RecheckDamage(env.clock, readable, &loaded.inventory);
  loaded.kit_drills = kit_drills;
  return loaded;
}

std::vector<std::pair<std::string, absl::Status>> Repository::Unreachable() const {
  std::vector<std::pair<std::string, absl::Status>> unreachable;
  for (const OpenedStore& store : stores()) {
    if (store.store == nullptr) unreachable.emplace_back(store.name, store.status);
  }
  unreachable.insert(unreachable.end(), catalog_.unreadable.begin(), catalog_.unreadable.end());
  return unreachable;
}

absl::Status Repository::Reload() {
  ASSIGN_OR_RETURN(catalog_, Load());
  return absl::OkStatus();
}

absl::Status Repository::OpenBlocks(absl::FunctionRef<bool(const catalog::Object&)> wanted) {
  return ledger::OpenBlocks(readable(), Deadlines(), wanted, &catalog_);
}

ledger::NextDeadline Repository::Deadlines() const {
  return [source = source_] {
    return stores::Deadline::In(source->env.clock, source->options.timeout,
                                source->options.cancelled);
  };
}

absl::StatusOr<catalog::Found> Repository::FindPoint(
    const catalog::Target& target, std::optional<catalog::Timeline> timeline) const {
  return catalog::Find(inventory(), target, timeline);
}

Fetcher Repository::NewFetcher(std::function<void(const std::string&)> warn) const {
  return Fetcher(
      env().clock, readable(), keys().identities, [source = source_] { return source->Load(); },
      std::move(warn));
}

absl::Status Repository::Note(const catalog::Timeline& timeline,
                              const std::vector<ledger::Fact>& facts,
                              catalog::Time not_before) const {
  return NoteFacts(env(), config(), cluster(), readable(), timeline, facts, not_before);
}

absl::Status Repository::Put(catalog::Object object, const stores::Content& content) const {
  ASSIGN_OR_RETURN(const WriterKeys writer, LoadWriterKeys(env(), config()));
  // Manifests without a log look like a log that was removed.
  RETURN_IF_ERROR(Note(object.timeline, {}));
  object.stores.clear();
  object.has_manifest = true;
  const ledger::Sidecars sidecars{
      .manifest = ledger::EncodeManifest({.object = object,
                                          .timeline = catalog_.BeginningOf(object.timeline),
                                          .at = object.last_seen.to},
                                         writer.signing)};

  absl::Status failure;
  for (const ledger::ReadableStore& store : readable()) {
    absl::Status put = store.store->Put(object.name, content,
                                        stores::Deadline::ForBytes(env().clock, content.bytes()));
    if (put.ok()) put = ledger::CheckCopy(env().clock, store, object, /*read_back=*/false);
    if (put.ok()) put = ledger::PutSidecars(*store.store, object.name, sidecars, Deadlines()());
    if (put.ok()) object.stores.insert(store.name);
    failure.Update(base::Annotate(put, "store " + store.name));
  }
  if (object.stores.empty()) return failure;

  const catalog::Timeline timeline = object.timeline;
  return Note(timeline, {ledger::Stored{std::move(object)}});
}

absl::Status Repository::RecordDamage(const std::vector<BadCopy>& copies) const {
  if (!MayRecord(env(), config())) return absl::OkStatus();
  std::map<std::string, std::map<std::string, std::string>> damage;  // by object, then by store
  for (const BadCopy& copy : copies) {
    if (ledger::IsDamage(copy.why)) damage[copy.name][copy.store] = base::Message(copy.why);
  }
  if (damage.empty()) return absl::OkStatus();

  // Each copy is read once more where it is now: it may have been rolled up or pruned meanwhile.
  ASSIGN_OR_RETURN(const ledger::Catalog now, Load());
  std::map<catalog::Timeline, std::vector<ledger::Fact>> facts;
  for (const catalog::Object& object : now.inventory.objects) {
    const auto found = damage.find(object.name);
    if (found == damage.end() || object.pruned) continue;
    for (const ledger::ReadableStore& store : readable()) {
      const auto what = found->second.find(store.name);
      if (what == found->second.end() || !object.stores.contains(store.name)) continue;
      if (!ledger::IsDamage(ledger::CheckCopy(env().clock, store, object, /*read_back=*/true)))
        continue;
      for (std::string& name : DamagedNames(env().clock, now, readable(), store, object)) {
        facts[object.timeline].emplace_back(
            ledger::Damaged{std::move(name), store.name, what->second});
      }
    }
  }
  return NoteAllFacts(env(), config(), cluster(), readable(), facts);
}

bool MayRecord(Environment env, const config::Config& config) {
  if (config.signing_key_file.empty() || !base::Exists(env.files, config.signing_key_file)) {
    return false;
  }
  struct stat info {};
  return ::stat(config.state_dir.c_str(), &info) != 0 || info.st_uid == ::geteuid();
}

}  // namespace repository
