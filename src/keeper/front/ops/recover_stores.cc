#include "ops/recover_stores.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <set>
#include <variant>

#include "agent/ended_timelines.h"
#include "agent/history.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/bundles.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "config/kit.h"
#include "events/segment.h"
#include "mvcc/key_value.h"
#include "ops/import.h"
#include "ops/recover_keys.h"
#include "ops/remains.h"
#include "ops/replaced_secrets.h"
#include "ops/survey.h"
#include "provision/store_access.h"
#include "recover/secrets.h"
#include "restore/host_bundles.h"
#include "text/encryption_prefix.h"
#include "text/escape.h"

namespace ops {
namespace {

constexpr size_t kBundledHostsMax = 32;
constexpr size_t kBundlesTriedMax = 4;

// The newest timeline that is not suspect.
catalog::Timeline TrustedTimeline(const catalog::Inventory& inventory) {
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(inventory);
  const auto found = std::find_if(all.rbegin(), all.rend(), [&](const catalog::Timeline& one) {
    return !catalog::IsUnaccepted(inventory, one);
  });
  return found != all.rend() ? *found : all.back();
}

// Whether all timelines after that one are of wiped members that founded empty clusters.
bool OnlyWipedOnesFollow(const catalog::Inventory& inventory, const recover::Known& known) {
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(inventory);
  const auto trusted = std::ranges::find(all, TrustedTimeline(inventory));
  return trusted + 1 != all.end() &&
         std::all_of(trusted + 1, all.end(), [&](const catalog::Timeline& timeline) {
           const catalog::Object* snapshot = catalog::NewestSnapshot(inventory, timeline);
           return snapshot == nullptr || (snapshot->last_revision < known.revision &&
                                          (2 * snapshot->key_count < known.keys ||
                                           2 * snapshot->members.size() <= known.members.size()));
         });
}

// Whether members run a history that does not continue the backups, and no member has other data.
bool GivesUpAnotherHistory(const recover::Observations& seen, const recover::Plan& plan) {
  const recover::Roster roster = recover::RosterOf(seen, {});
  const auto runs_another = [&](const recover::Member& member) {
    const std::optional<recover::Response>& response = seen.hosts.at(member.destination).response;
    return response.has_value() && !roster.Counts(seen.known, *response);
  };
  return std::ranges::any_of(plan.members, runs_another) &&
         std::ranges::none_of(plan.members, &recover::Member::may_be_newest);
}

// A survivor has what the cluster served until it failed, suspect or not. To restore that ends the
// alarm, so it takes --to latest.
absl::Status PassAlarmForSurvivor(const catalog::Inventory& inventory, PointRequest* request,
                                  recover::Plan* plan) {
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(inventory);
  if (!alarm.has_value() || alarm->suspects.empty() ||
      std::ranges::none_of(plan->members, &recover::Member::may_be_newest)) {
    return absl::OkStatus();
  }
  std::string way_back = "no earlier point is known to be good";
  if (const auto& good = alarm->last_good; good.has_value()) {
    way_back = fmt::format("--to {} --timeline {} restores the last good point", good->revision,
                           good->timeline.Name());
  }
  const std::string why = text::Escape(alarm->why);
  if (plan->journal.to.empty()) {
    return Failure(
        kUnproven,
        fmt::format("{}. --to latest keeps the survivor's data all the same; {}", why, way_back));
  }
  request->timeline = alarm->suspects.front()->timeline.Name();
  plan->warnings.push_back(fmt::format("this accepts an alarm: {}; {}", why, way_back));
  return absl::OkStatus();
}

std::set<std::string> LocationsOfStores(const std::optional<config::Config>& config,
                                        const std::string& name) {
  std::set<std::string> locations;
  const config::Cluster* const cluster = config.has_value() ? config->FindCluster(name) : nullptr;
  if (cluster == nullptr) return locations;
  for (const std::string& store : cluster->stores)
    locations.insert(config::PortableLocation(*config->FindStore(store)).location);
  return locations;
}

// A store that was read-only when its keepers left cannot name its successor. But a keeper bundles
// each change of its configuration, so a host with other stores than its bundle shows has left.
absl::Status CheckStoresAreInUse(const Context& context, const recover::Known& known,
                                 const recover::Plan& plan) {
  const std::string& name = context.cluster.name;
  const std::set<std::string> read = LocationsOfStores(context.config, name);
  for (const recover::Member& member : plan.members) {
    const recover::Bundle* const bundle = recover::BundleFor(known, member.seat);
    if (bundle == nullptr || bundle->setup.member.name != member.seat.name) continue;
    const auto then =
        LocationsOfStores(recover::KeeperConfigOf(bundle->files, bundle->setup), name);
    const auto now = LocationsOfStores(recover::KeeperConfigOf(member.files, member.setup), name);
    const auto is_known = [&](const std::string& one) {
      return then.contains(one) || read.contains(one);
    };
    if (then.empty() || now.empty() || std::ranges::any_of(now, is_known)) continue;
    return Failure(
        kUnreachable,
        fmt::format("the keeper of {} has moved to {}, which may have newer backups: give "
                    "--store for it, or --to latest to do without them",
                    member.seat.name, *now.begin()));
  }
  return absl::OkStatus();
}

absl::StatusOr<recover::FileSet> FetchBundleFiles(repository::Fetcher& fetcher,
                                                  const catalog::Object& object) {
  ASSIGN_OR_RETURN(const std::string tar, fetcher.FetchBytes(object));
  return recover::FilesOfTar(tar);
}

// Each once, by its name.
catalog::KeyNames KeyPrefixesOf(const catalog::Object& bundle) {
  catalog::KeyNames prefixes = *bundle.encryptions;
  for (const std::string& entry : *bundle.encryptions) {
    prefixes.erase(text::HiddenPrefix(entry));
    if (text::EncryptionPrefixOf(entry).empty()) prefixes.erase(entry);
  }
  return prefixes;
}

// Returns what stays unreadable, which the plan also warns of.
absl::StatusOr<std::vector<std::string>> UseSecretsOfPoint(const Context& context,
                                                           const Backups& backups,
                                                           const catalog::RestorePoint& point,
                                                           recover::Plan* plan) {
  std::vector<std::string> in_place;
  for (const recover::Member& member : plan->members) {
    if (!member.setup.api_server.has_value()) continue;
    ASSIGN_OR_RETURN(in_place.emplace_back(), recover::TarOf(member.files));
  }
  if (in_place.empty()) return std::vector<std::string>();
  RecordingFetcher fetcher(context, backups);
  const ChosenSecrets chosen = ChooseSecrets(context, backups, fetcher, point, in_place);
  for (const auto& [key, choice] : chosen.by_key) {
    ASSIGN_OR_RETURN(const recover::FileSet files, recover::FilesOfTar(choice.tar));
    RETURN_IF_ERROR(recover::UseSecretsOf(files, key, plan));
  }
  for (const std::string& what : chosen.lacks)
    plan->warnings.push_back("restored values cannot be decrypted: " + what);
  return chosen.lacks;
}

// A bundle that an earlier release took while the control plane was stopped lacks manifests.
std::vector<recover::Bundle> NewestBundles(const Context& context, const Backups& backups) {
  RecordingFetcher fetcher(context, backups);
  std::vector<recover::Bundle> bundles;
  std::vector<std::string> closed;  // hosts
  for (const catalog::HostBundles& host : restore::HostsNewestFirst(backups.inventory())) {
    std::vector<const catalog::Object*> objects = catalog::BundlesToTry(host, {});
    objects.resize(std::min(objects.size(), kBundlesTriedMax));
    std::optional<recover::Bundle> best;
    for (const catalog::Object* object : objects) {
      const auto files = FetchBundleFiles(fetcher, *object);
      if (absl::IsPermissionDenied(files.status())) {
        if (!best) closed.push_back(*object->host);
        break;
      }
      if (!files.ok()) {
        context.messages.Warn(
            fmt::format("cannot read bundle {}: {}", object->name, base::Message(files.status())));
        continue;
      }
      recover::Setup setup = recover::SetupOf(*files);
      if (setup.service == recover::Service::kUnknown) continue;
      const bool has_api_server = setup.api_server.has_value();
      if (!best || has_api_server)
        best = {object->name, *object->host, *files, std::move(setup), catalog::SeenOf(*object).to};
      if (has_api_server) break;
    }
    if (best) bundles.push_back(*std::move(best));
    if (bundles.size() == kBundledHostsMax) break;
  }
  if (!closed.empty()) {
    context.messages.Warn(
        fmt::format("no identity opens the bundles of {}: if their files are needed, give the "
                    "recovery identity",
                    fmt::join(closed, ", ")));
  }
  return bundles;
}

// The nodes that renewed their leases in the last half minute of the archive.
std::vector<std::string> LastLiveNodes(const Context& context, const Backups& backups) {
  constexpr std::string_view kLeases = "/registry/leases/kube-node-lease/";
  const catalog::Parts parts =
      catalog::PartsOf(backups.inventory(), TrustedTimeline(backups.inventory()));
  catalog::Time since{0};
  for (const catalog::Object* segment : parts.segments)
    since = std::max(since, segment->last_seen.to);
  since -= std::chrono::seconds(30);

  std::set<std::string> names;
  const auto note = [&](const events::RevisionView& revision) -> absl::Status {
    for (const events::EventView& event : revision.events) {
      ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(event.key_value));
      if (revision.seen_to >= since && !event.tombstone && kv.key.starts_with(kLeases))
        names.emplace(kv.key.substr(kLeases.size()));
    }
    return absl::OkStatus();
  };
  RecordingFetcher fetcher(context, backups);
  for (const catalog::Object* segment : parts.segments) {
    if (segment->last_seen.to < since) continue;
    const absl::StatusOr<std::string> bytes = fetcher.FetchBytes(*segment);
    const absl::Status read =
        bytes.ok() ? events::ReadSegment(*bytes, note).status() : bytes.status();
    if (read.ok()) continue;
    context.messages.Warn(fmt::format(
        "nodes that joined after the restore point may not be named: {}", base::Message(read)));
    break;
  }
  return {names.begin(), names.end()};
}

}  // namespace

recover::Known KnownHistory(const catalog::Inventory& inventory) {
  if (catalog::TimelinesOf(inventory).empty()) return {};
  const catalog::Timeline timeline = TrustedTimeline(inventory);
  const capture::HistoryMark mark = agent::MarkOf(inventory, timeline);
  recover::Known known{.timeline = timeline.Name(),
                       .cluster_id = timeline.cluster_id,
                       .revision = mark.revision,
                       .members = mark.members,
                       .timelines = catalog::TimelinesOf(inventory)};
  for (const catalog::Timeline& one : inventory.timelines) known.cluster_ids.insert(one.cluster_id);
  for (const catalog::Object& object : inventory.objects) {
    if (object.timeline != timeline || object.last_revision != mark.revision) continue;
    const catalog::Time seen = catalog::SeenOf(object).to;
    known.changed = known.changed == catalog::Time(0) ? seen : std::min(known.changed, seen);
  }
  if (const catalog::Object* snapshot = catalog::NewestSnapshot(inventory, timeline)) {
    known.snapshot_revision = snapshot->last_revision;
    known.keys = snapshot->key_count;
    known.snapshot_time = snapshot->first_seen.from;
  }
  return known;
}

void TakeLiveMembers(const capture::ClusterView& view, recover::Known* known) {
  const std::optional<capture::HistoryMark> live = LiveOf(view).cluster;
  if (!known->members.empty() || !live.has_value()) return;
  if (known->cluster_id == 0) known->cluster_id = live->cluster_id;
  known->members = live->members;
}

absl::StatusOr<recover::Known> KnownOf(const Context& context, const Backups* backups) {
  recover::Known known;
  if (backups != nullptr && !catalog::TimelinesOf(backups->inventory()).empty()) {
    const catalog::Inventory& inventory = backups->inventory();
    known = KnownHistory(inventory);
    known.bundles = NewestBundles(context, *backups);
    if (const catalog::Timeline& last = known.timelines.back();
        last.cluster_id != known.cluster_id) {
      ASSIGN_OR_RETURN(const auto ended, agent::ReadEnded(*backups));
      known.contested = agent::HasReturned(inventory, ended, last,
                                           agent::KnownMark(inventory, std::nullopt, last));
    }
  }
  // No list of members leads to the copies of a lone member.
  if (known.members.size() == 1 && context.cluster.endpoints.size() > 1) {
    const Survey survey = SurveyCluster(context);
    const auto* const split = std::get_if<capture::Ambiguous>(&survey.view.state);
    if (split != nullptr && split->twins)
      return Failure(kUnsafe, split->why + "; stop all but one");
  }
  if (known.members.empty())
    TakeLiveMembers(SurveyCluster(context, capture::ExpectedHistory()).view, &known);
  if (!known.members.empty()) return known;
  return Failure(kGap,
                 "no trusted backup lists the members, and no endpoint does: check --store "
                 "and --trusted-signer, or use `plan --members`");
}

recover::KeeperKeys NewKeeperKeys(const Context& context, const Backups* backups) {
  const vault::Identity identity = vault::Identity::Generate(context.env.random);
  const std::string recipient = identity.recipient().ToString();
  recover::KeeperKeys keys{
      .identity = fmt::format("# public key: {}\n{}\n", recipient, identity.ToSecret().view()),
      .recipient = recipient,
      .signing_key =
          std::string(vault::SigningKey::Generate(context.env.random).ToSecret().view())};
  if (backups == nullptr) return keys;
  // Without the keyring, which has the lost keepers' identity. The backups were opened with these.
  const auto given = repository::LoadReaderKeys(context.env, context.config);
  for (const vault::Identity& one : given.value_or(repository::ReaderKeys()).identities)
    keys.held_recipients.insert(one.recipient().ToString());
  for (const vault::VerifyingKey& key : backups->keys().trusted) {
    // A configuration would trust a revoked key without its limit.
    if (!key.limited()) keys.trusted_signers.push_back(key.ToString());
  }
  for (const config::Store& store : context.config.stores) {
    if (store.type != config::Store::Type::kS3 || store.role != config::Store::Role::kNone)
      continue;
    // The plan names each file that is then lacking.
    if (const auto key = provision::AccessKeyOfThisMachine(context.env, store); key.ok())
      keys.bucket_credentials.try_emplace(store.bucket, key->put.file.content);
  }
  return keys;
}

absl::Status RecoveryPoint::Choose(PointRequest request, recover::Plan* plan) {
  recover::Journal& journal = plan->journal;
  const catalog::Inventory& inventory = backups_.inventory();
  rolls_back_ = journal.action == recover::Action::kRollBack;
  if (journal.to.empty() && backups_.catalog().untrusted_signer) {
    return Failure(kKey,
                   "the stores have logs of a signer that is not trusted, which may be newer: add "
                   "its --trusted-signer unless it was stolen, or --to latest to do without them");
  }
  omits_revoked_ = IsRevocationUnfinished(context_);
  if (journal.to.empty() && omits_revoked_) {
    return Failure(kKey,
                   "`keys rotate --stolen` is unfinished, so the newest backups may be left out: "
                   "run it again, with --gone for each lost member, or add --to latest to do "
                   "without them");
  }
  if (journal.to.empty()) RETURN_IF_ERROR(CheckStoresAreInUse(context_, seen_.known, *plan));
  if (!journal.point.empty()) {
    request.at = journal.point;
    request.timeline = journal.timeline;
  }
  // A person is asked once, however often the point is looked up.
  if (request.ask) {
    request.ask = [this, ask = request.ask,
                   answer = std::make_shared<std::optional<bool>>()](const std::string& both) {
      if (!answer->has_value()) *answer = ask(both);
      if (**answer) request_.unproven = Unproven::kUse;
      return **answer;
    };
  }
  if (request.unproven == Unproven::kRefuse) request.unproven = Unproven::kOffer;
  ASSIGN_OR_RETURN(const catalog::Target target, ParseTarget(context_, request));
  const auto* const time = std::get_if<catalog::Time>(&target);
  if (time != nullptr) request.at = base::Rfc3339(*time);
  if (seen_.known.contested) {
    if (request.timeline.empty() && !journal.to.empty()) request.timeline = seen_.known.timeline;
  } else if (time == nullptr && request.timeline.empty() && !inventory.timelines.empty() &&
             OnlyWipedOnesFollow(inventory, seen_.known)) {
    request.timeline = seen_.known.timeline;
    context_.messages.Note(fmt::format(
        "using timeline {}: the later ones are of members that were wiped", request.timeline));
  } else if (time == nullptr && request.timeline.empty() && !journal.to.empty() &&
             !seen_.known.timelines.empty() &&
             seen_.known.timelines.back().Name() != seen_.known.timeline &&
             GivesUpAnotherHistory(seen_, *plan)) {
    request.timeline = seen_.known.timeline;
    context_.messages.Note(
        fmt::format("using timeline {}: nobody has accepted the later ones", request.timeline));
  }
  if (!rolls_back_ && request.timeline.empty() && !seen_.known.contested) {
    RETURN_IF_ERROR(PassAlarmForSurvivor(inventory, &request, plan));
  }
  request_ = request;

  ASSIGN_OR_RETURN(const recover::StoredPoint stored, Find());
  journal.point = request.at;
  journal.timeline = point_->timeline.Name();
  request_.timeline = journal.timeline;
  journal.revision = stored.revision;
  journal.seen = stored.seen;
  // A quorum has served since the earlier attempt began, so that was of another outage.
  if (!rolls_back_ && stored.seen > journal.began) {
    journal.began = journal.written;
    plan->resumed = false;
  }
  journal.source = "the backups";
  journal.lost = stored.lost;
  RETURN_IF_ERROR(AddKeys(plan));
  if (!rolls_back_ || !plan->members.front().setup.api_server.has_value()) return absl::OkStatus();
  if (journal.nodes.empty()) journal.nodes = LastLiveNodes(context_, backups_);
  return AllowPlainText(plan);
}

absl::StatusOr<recover::StoredPoint> RecoveryPoint::Find() {
  const catalog::Inventory& inventory = backups_.inventory();
  ASSIGN_OR_RETURN(point_, FindPoint(context_, backups_, request_));
  restore::Live live = LiveOf(recover::ViewOf(seen_, recover::RosterOf(seen_, {})));
  if (live.cluster && !rolls_back_) live.cluster->quorum = false;
  ASSIGN_OR_RETURN(const int64_t above_own, SafeRevisionAboveOwnBackups(context_, backups_));
  recover::StoredPoint stored{
      .revision = point_->revision,
      .seen = point_->seen.to,
      .lost = restore::CountLoss(inventory, *point_, live).Text(),
      .safe_revision =
          std::max(above_own, restore::SafeRevision(inventory, context_.env.clock.Wall(), live)),
      .newest_revision = agent::MarkOf(inventory, TrustedTimeline(inventory)).revision,
      .replaces = catalog::TimelinesOf(inventory).back()};
  const catalog::Timetable times(inventory, point_->timeline);
  if (rolls_back_) {
    stored.lost += ", and what is written until the members stop";
  } else if (times.newest_revision() == stored.revision) {
    stored.seen = restore::LastConfirmed(inventory, point_->timeline).value_or(stored.seen);
    if (OnlyWipedOnesFollow(inventory, seen_.known)) {
      stored.lost = fmt::format(
          "what was written after {}, and all that the wiped members have written since",
          base::Rfc3339(stored.seen));
    }
  }
  if (omits_revoked_) stored.lost = "unknown; what the revoked keys have backed up is left out";
  return stored;
}

// A key that was in use at the restore point may have been retired since.
absl::Status RecoveryPoint::AddKeys(recover::Plan* plan) const {
  catalog::KeyNames needed = *point_->base->encryptions;
  const auto replayed_to = point_->segments.empty() ? std::nullopt : std::optional(point_->seen.to);
  RecordingFetcher fetcher(context_, backups_);
  std::vector<recover::FileSet> bundles;
  for (const catalog::HostBundles& host : restore::HostsNewestFirst(backups_.inventory())) {
    const catalog::Object& object =
        *catalog::BundlesToTry(host, *point_->base->encryptions, replayed_to).front();
    // The plan warns of any key that is then lacking.
    auto files = FetchBundleFiles(fetcher, object);
    if (!files.ok()) continue;
    if (rolls_back_ && bundles.empty()) {
      needed.merge(KeyPrefixesOf(object));
    }
    bundles.push_back(*std::move(files));
    if (bundles.size() == kBundlesTriedMax) break;
  }
  recover::AddDecryptionKeys(needed, bundles, plan);
  ASSIGN_OR_RETURN(const std::vector<std::string> lacks,
                   UseSecretsOfPoint(context_, backups_, *point_, plan));
  // A cluster that is down gains from a restore even if some values stay unreadable.
  const capture::ClusterView view = recover::ViewOf(seen_, recover::RosterOf(seen_, {}));
  if (!rolls_back_ || !std::holds_alternative<capture::Quorate>(view.state))
    return absl::OkStatus();
  if (!lacks.empty()) {
    return Failure(kUnsafe,
                   fmt::format("the restored values could not all be decrypted ({}): "
                               "choose another point, or stop the members to roll back anyway",
                               lacks.front()));
  }
  return WithExit(kUnsafe, recover::CheckDecrypts(*point_->base->encryptions, *plan));
}

// By the last bundle before the restore point, or else the first one after it.
absl::Status RecoveryPoint::AllowPlainText(recover::Plan* plan) const {
  const auto distance = [&](const catalog::Object* one) {
    const base::Duration after = catalog::SeenOf(*one).to - point_->seen.to;
    return std::pair(after > base::Duration(0), std::chrono::abs(after));
  };
  std::vector<const catalog::Object*> all;
  for (const catalog::HostBundles& host : catalog::BundlesByHost(backups_.inventory()))
    all.insert(all.end(), host.all.begin(), host.all.end());
  std::ranges::sort(all, {}, distance);
  all.resize(std::min(all.size(), kBundlesTriedMax));
  RecordingFetcher fetcher(context_, backups_);
  for (const catalog::Object* object : all) {
    const auto files = FetchBundleFiles(fetcher, *object);
    if (files.ok() && recover::SetupOf(*files).api_server.has_value())
      return recover::AllowPlainText(*files, plan);
  }
  plan->warnings.emplace_back("no bundle shows how values were encrypted at the restore point");
  return absl::OkStatus();
}

uint64_t RecoveryPoint::db_bytes() const {
  uint64_t bytes = point_->base->plain_bytes;
  for (const catalog::Piece& piece : point_->segments) bytes += piece.segment->plain_bytes;
  return bytes;
}

recover::StoreReader RecoveryPoint::Reader() {
  const auto reload = [this]() -> absl::StatusOr<recover::StoredPoint> {
    RETURN_IF_ERROR(backups_.Reload());
    return Find();
  };
  const auto build = [this](const std::string& path) -> absl::Status {
    RecordingFetcher fetcher(context_, backups_);
    const repository::Environment& env = context_.env;
    const restore::Materials materials = PlanFor(context_, backups_, *point_).materials;
    const bool unproven = request_.unproven == Unproven::kUse;
    const absl::StatusOr<restore::BuiltDb> built =
        unproven ? restore::BuildUnproven(env.files, env.clock, fetcher, materials, path, {})
                 : absl::StatusOr<restore::BuiltDb>(
                       restore::BuildDb(env.files, env.clock, fetcher, materials, path, {}));
    if (!built.ok()) {
      return WithWhatRemains(built.status(), backups_.inventory(), fetcher.bad_copies());
    }
    for (const std::string& note : built->notes) context_.messages.Note(note);
    context_.messages.Note("proof: " + built->ProofText());
    return unproven ? absl::OkStatus() : restore::CheckFitToServe(*built);
  };
  return {.reload = reload, .build = build};
}

}  // namespace ops
