#include "ops/rotation.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ops/authority.h"
#include "ops/former_keys.h"
#include "repository/keyring.h"
#include "repository/signature_lists.h"

namespace ops {
namespace {

using Keepers = std::vector<ParsedKeeper>;

// By the names of all clusters that they back up.
absl::StatusOr<std::map<std::string, Keepers>> KeepersByCluster(
    const std::vector<ClusterKeepers>& clusters) {
  std::map<std::string, Keepers> all;
  std::set<std::pair<std::string, std::string>> seen;
  for (const ClusterKeepers& cluster : clusters) {
    all.try_emplace(cluster.cluster);
    for (const FoundKeeper& found : cluster.keepers) {
      ASSIGN_OR_RETURN(const ParsedKeeper keeper, ParseKeeper(found));
      if (keeper.config.FindCluster(cluster.cluster) == nullptr) {
        return Failure(kUsage, fmt::format("the keeper of {} does not back up `{}`", found.host,
                                           cluster.cluster));
      }
      if (!seen.emplace(found.host, found.config_path).second) continue;
      for (const config::Cluster& one : keeper.config.clusters) all[one.name].push_back(keeper);
    }
  }
  return all;
}

// The same store with the credentials of this machine, if it has any for it.
config::Store StoreAsReachedHere(base::Files& files, const config::Config& here,
                                 config::Store store) {
  for (const config::Store& known : here.stores) {
    if (config::PortableLocation(known) == config::PortableLocation(store)) return known;
  }
  // A keeper's configuration must not make this machine run a program.
  if (store.credentials.source != config::Secret::Source::kFile ||
      !base::Exists(files, store.credentials.where)) {
    store.credentials = {};
    store.profile.clear();
  }
  if (!base::Exists(files, store.ca_file)) store.ca_file.clear();
  store.role = config::Store::Role::kNone;
  store.prune_credentials_file.clear();
  store.mount_point.clear();
  return store;
}

// The keepers say where they write. A stolen kit may have recorded anything.
absl::Status AddStoresOfKeepers(base::Files& files, const std::string& name, const Keepers& keepers,
                                config::Config* config) {
  for (const ParsedKeeper& keeper : keepers) {
    for (const std::string& theirs : keeper.config.FindCluster(name)->stores) {
      const config::Store store =
          StoreAsReachedHere(files, *config, *keeper.config.FindStore(theirs));
      if (config->FindCluster(name) == nullptr) {
        ASSIGN_OR_RETURN(config::Cluster added, config::ClusterOf({.name = name}, store));
        added.stores.clear();
        added.verify.every = base::Duration(0);
        config->clusters.push_back(std::move(added));
      }
      config::Cluster& cluster = *std::ranges::find(config->clusters, name, &config::Cluster::name);
      const std::vector<StoreLocation> known = PortableStores(*config, cluster);
      const bool is_elsewhere =
          store.type == config::Store::Type::kFile && !base::Exists(files, store.path);
      if (std::ranges::count(known, config::PortableLocation(store).location,
                             &StoreLocation::location) > 0 ||
          (is_elsewhere && !known.empty())) {
        continue;
      }
      cluster.stores.push_back(AddStore(store, config));
      if (!is_elsewhere) cluster.unusable.clear();
    }
  }
  if (config->FindCluster(name) != nullptr) return absl::OkStatus();
  return Failure(kUsage, fmt::format("the kit has no cluster `{}`", name));
}

std::string KitFingerprint(const config::Kit& kit, Renewal why) {
  std::string keys = kit.Signer();
  for (const vault::Identity& identity : kit.identities) keys += identity.recipient().ToString();
  if (!kit.signing.has_value()) keys += kit.clusters.front().signers.front();
  return fmt::format("{} {}", why == Renewal::kStolen ? kStolenMark : "upgraded",
                     base::DigestToHex(base::Sha256(keys)).substr(0, 16));
}

struct KitInFolder {
  std::string path;
  config::Kit kit;
};

// The newest kit in the folder with that mark. Other files there need not be kits.
std::optional<KitInFolder> KitThatReplaces(base::Files& files, const std::string& folder,
                                           const std::string& mark) {
  std::vector<std::string> names = files.List(folder).value_or(std::vector<std::string>());
  std::erase_if(names, [](const std::string& name) { return !name.starts_with("recovery-kit"); });
  std::ranges::sort(names, std::ranges::greater(),
                    [](const std::string& name) { return std::pair(name.size(), name); });
  for (const std::string& name : names) {
    const std::string path = base::JoinPath(folder, name);
    const absl::StatusOr<config::Kit> kit = ReadKit(files, path);
    if (kit.ok() && kit->signing.has_value() && kit->replaces == mark)
      return KitInFolder{path, *kit};
  }
  return std::nullopt;
}

class Rotation {
 public:
  Rotation(const Context& context, Renewal why, config::Kit kit,
           std::map<std::string, Keepers> keepers, const BusyClusters& busy)
      : context_(context),
        why_(why),
        old_(std::move(kit)),
        keepers_(std::move(keepers)),
        busy_(busy),
        config_(context.config) {}

  absl::Status CheckLaterKits() {
    ASSIGN_OR_RETURN(const EarlierRun run, FindEarlierRun());
    return run.is_finished ? After(*run.kit, &Rotation::CheckLaterKits) : absl::OkStatus();
  }

  absl::StatusOr<OpenedKit> Begin() {
    for (const auto& [name, keepers] : keepers_)
      RETURN_IF_ERROR(AddStoresOfKeepers(context_.env.files, name, keepers, &config_));
    for (const auto& [name, keepers] : keepers_) RETURN_IF_ERROR(CheckNoKeeperGains(name));
    ASSIGN_OR_RETURN(const EarlierRun run, FindEarlierRun());
    if (run.is_finished) return After(*run.kit, &Rotation::Begin);
    const std::optional<KitInFolder>& earlier = run.kit;
    for (const auto& [name, keepers] : keepers_) {
      if (busy_.contains(name)) {
        RETURN_IF_ERROR(LeaveOut(name, busy_.at(name)));
        continue;
      }
      auto former = FormerKeysOf(name, earlier);
      if (!former.ok()) RETURN_IF_ERROR(LeaveOut(name, former.status()));
      if (former.ok()) former_[name] = *std::move(former);
    }

    kit_ = earlier.has_value() ? WithMovesOfLeftOut(*earlier) : NextKit();
    std::string path = earlier.has_value() ? earlier->path : context_.kit;
    if (earlier.has_value() ? !moved_.empty() : NeedsNewKit() || HasNewCluster()) {
      const auto written = WriteKit(context_.env, Folder(), kit_);
      if (!written.ok()) return WithExit(kUsage, written.status());
      path = *written;
    }
    if (VoidsAnotherKit()) {
      context_.messages.Warn(
          fmt::format("an earlier run has already written a kit in the place of {}. That one is "
                      "void from now on: store {}",
                      context_.kit, path));
    }
    OpenedKit opened = OpenedAs(path, kit_, config_);
    opened.must_be_saved = path != context_.kit;
    for (config::Cluster& cluster : opened.config.clusters) {
      if (why_ == Renewal::kStolen) cluster.signers.clear();
    }
    if (why_ == Renewal::kStolen) opened.config.trusted_signers.clear();
    for (const auto& [name, keepers] : keepers_) {
      if (left_out_.contains(name)) continue;
      const absl::Status begun =
          BeginCluster(opened.ContextOf(context_.env, name, context_.messages));
      if (begun.ok()) continue;
      RETURN_IF_ERROR(
          LeaveOut(name, WithExit(ExitOf(begun), base::Annotate(begun, "cluster " + name))));
    }
    for (config::Cluster& cluster : opened.config.clusters) {
      if (left_out_.contains(cluster.name)) cluster.unusable = left_out_.at(cluster.name);
    }
    if (why_ == Renewal::kStolen && old_.signing.has_value()) RETURN_IF_ERROR(RetireOldKit());
    return opened;
  }

 private:
  struct EarlierRun {
    std::optional<KitInFolder> kit;  // that it has written in the place of the old one
    bool is_finished = false;        // only after a theft
  };

  absl::StatusOr<EarlierRun> FindEarlierRun() {
    if (!NeedsNewKit()) return EarlierRun();
    for (const config::Cluster& cluster : config_.clusters) keepers_.try_emplace(cluster.name);
    std::optional<KitInFolder> earlier = SuccessorOf(old_);
    while (earlier.has_value() && why_ == Renewal::kStolen) {
      if (IsFinished(*earlier)) return EarlierRun{.kit = std::move(earlier), .is_finished = true};
      // A cluster that was left out must not get the keys of a kit that was stolen since.
      std::optional<KitInFolder> later = SuccessorOf(earlier->kit);
      if (!later.has_value()) {
        RETURN_IF_ERROR(CheckStillInUse(*earlier));
        break;
      }
      passed_.push_back(*std::exchange(earlier, std::move(later)));
    }
    return EarlierRun{.kit = std::move(earlier)};
  }

  // The old kit was given for another theft, so the one that has replaced it goes too.
  template <typename Result>
  Result After(const KitInFolder& finished, Result (Rotation::*work)()) const {
    const OpenedKit next = OpenedAs(finished.path, finished.kit, config_);
    const Context of_next = next.ContextOf(context_.env, context_.cluster.name, context_.messages);
    return (Rotation(of_next, why_, finished.kit, keepers_, busy_).*work)();
  }

  bool NeedsNewKit() const { return why_ == Renewal::kStolen || !old_.signing.has_value(); }
  std::string Folder() const { return FolderOfKit(context_.kit); }
  bool HasNewCluster() const { return config_.clusters.size() > context_.config.clusters.size(); }

  // After a theft, one cluster must not keep the others on their keys. Returns `why` if the keepers
  // do not fit the kit, or if none of those that were given would be left.
  absl::Status LeaveOut(const std::string& name, absl::Status why) {
    if (why_ != Renewal::kStolen || (!keepers_.at(name).empty() && ExitOf(why) != kUnreachable))
      return why;
    for (const std::string& one : GroupOf(name)) left_out_.try_emplace(one, base::Message(why));
    const auto has_keepers = [](const auto& one) { return !one.second.empty(); };
    const auto goes_on = [&](const auto& one) {
      const bool is_given = std::ranges::any_of(keepers_, has_keepers)
                                ? has_keepers(one)
                                : one.first == context_.cluster.name;
      return is_given && !left_out_.contains(one.first);
    };
    return std::ranges::any_of(keepers_, goes_on) ? absl::OkStatus() : why;
  }

  bool VoidsAnotherKit() const {
    return std::ranges::any_of(former_, [&](const auto& one) {
      return one.second.later_kits.size() > one.second.later_kits.count(kit_.Signer());
    });
  }

  // One that a kit in this folder was made from is not: that one follows.
  bool IsVoid(const config::Kit& kit) const {
    if (KitThatReplaces(context_.env.files, Folder(), KitFingerprint(kit, why_))) return false;
    return std::ranges::any_of(config_.clusters, [&](const config::Cluster& cluster) {
      repository::KitFolders folders(repository::Repository::Of(context_.env, config_, cluster));
      return IsVoidKit(folders, kit);
    });
  }

  std::optional<KitInFolder> SuccessorOf(const config::Kit& kit) const {
    auto next = KitThatReplaces(context_.env.files, Folder(), KitFingerprint(kit, why_));
    return next.has_value() && IsVoid(next->kit) ? std::nullopt : next;
  }

  // Nothing also if the stores cannot be read, which FindFormerKeys reports.
  std::optional<repository::KitRecord> RecordOf(const KitInFolder& one,
                                                const std::string& name) const {
    const OpenedKit opened = OpenedAs(one.path, one.kit, config_);
    const Context context = opened.ContextOf(context_.env, name, context_.messages);
    auto authority = Authority::Begin(context, one.kit);
    if (!authority.ok() || authority->is_new()) return std::nullopt;
    return authority->record();
  }

  // False while the stores of a cluster do not tell.
  bool IsFinished(const KitInFolder& next) const {
    return std::ranges::all_of(keepers_, [&](const auto& one) {
      const auto record = RecordOf(next, one.first);
      return record.has_value() && record->revoking.empty();
    });
  }

  absl::Status CheckStillInUse(const KitInFolder& next) const {
    for (const auto& [name, keepers] : keepers_) {
      const auto record = RecordOf(next, name);
      if (!record.has_value() || !record->kit_replaced) continue;
      return Failure(kKey, fmt::format("{0} was replaced too: put the newest kit beside it. If "
                                       "that is lost, first run this command with {0}",
                                       next.path));
    }
    return absl::OkStatus();
  }

  absl::StatusOr<FormerKeys> FormerKeysOf(const std::string& name,
                                          const std::optional<KitInFolder>& earlier) const {
    // Only that kit knows which of the cluster's keys it has revoked and endorsed.
    for (const KitInFolder& one : passed_ | std::views::reverse) {
      if (!earlier.has_value() || RecordOf(*earlier, name) || !RecordOf(one, name)) continue;
      return Failure(kKey, fmt::format("`{}` has the keys of {}: run this command with that kit",
                                       name, one.path));
    }
    ASSIGN_OR_RETURN(FormerKeys former,
                     FindFormerKeys(ContextFor(context_, config_, *config_.FindCluster(name)), old_,
                                    why_, keepers_.at(name)));
    for (const KitInFolder& one : passed_) former.later_kits.erase(one.kit.Signer());
    return former;
  }

  // The new kit has no record in the store that such a cluster has left, and so cannot follow.
  // Nor does it know a cluster that was added to the old kit since.
  config::Kit WithMovesOfLeftOut(const KitInFolder& earlier) {
    config::Kit kit = earlier.kit;
    for (const auto& [name, former] : former_) {
      const config::KitCluster* const listed = kit.FindCluster(name);
      if ((listed != nullptr && listed->stores == former.stores) || RecordOf(earlier, name))
        continue;
      ClusterOfKit(name, &kit).stores = former.stores;
      moved_.insert(name);
    }
    return kit;
  }

  config::Kit NextKit() const {
    config::Kit kit = old_;
    for (const auto& [name, former] : former_) {
      config::KitCluster& cluster = ClusterOfKit(name, &kit);
      cluster.stores = former.stores;
    }
    for (const auto& [name, why] : left_out_) {
      config::KitCluster& cluster = ClusterOfKit(name, &kit);
      if (cluster.stores.empty())
        cluster.stores = PortableStores(config_, *config_.FindCluster(name));
    }
    for (config::KitCluster& cluster : kit.clusters) {
      if (why_ == Renewal::kStolen) cluster.signers.clear();
    }
    if (!NeedsNewKit()) return kit;
    kit.replaces = KitFingerprint(old_, why_);
    kit.signing = vault::SigningKey::Generate(context_.env.random);
    // An upgraded kit needs a new one too: a node may have the old one, and further clusters must
    // not be encrypted to what this one's nodes can open.
    if (why_ == Renewal::kStolen || !kit.identities.empty())
      kit.identities.push_back(vault::Identity::Generate(context_.env.random));
    return kit;
  }

  absl::Status BeginCluster(const Context& context) {
    const std::string& name = context.cluster.name;
    const FormerKeys& former = former_.at(name);
    ASSIGN_OR_RETURN(Authority authority, Authority::Begin(context, kit_));
    repository::KitRecord& record = authority.record();
    const bool is_new = authority.is_new();
    if (is_new) {
      for (const auto& [other, keys] : former_) record.SetStoresOf(other, keys.stores);
      record.former_stores = former.former_stores;
      record.successor = former.successor;
      record.moving_from = former.moving_from;
    }
    // The run of another cluster has begun this one without its keepers, which may have the keys of
    // a void kit.
    const bool has_more = !record.revoking.empty() &&
                          !std::ranges::includes(record.revoking, ToRevoke(record, former));
    if (is_new || why_ != Renewal::kStolen || has_more)
      RETURN_IF_ERROR(CarryTrustOver(authority, former));
    // That tells them that they are void, also if no keeper has got their keys.
    if (is_new) record.revoked.insert(former.later_kits.begin(), former.later_kits.end());

    std::vector<vault::Identity> identities = former.identities;
    if (why_ == Renewal::kUpgrade) {
      if (is_new) Adopt(name, former, &record, &identities);
    } else if (is_new || (why_ == Renewal::kRoutine && !record.rotating)) {
      Replace(context, former, &record, &identities);
    }
    record.shared_recipients.insert(former.shared_recipients.begin(),
                                    former.shared_recipients.end());
    if (GroupOf(name).size() > 1 && !record.recipient.empty()) {
      record.shared_recipients.insert(record.recipient);
      for (const vault::Identity& identity : identities)
        record.shared_recipients.insert(identity.recipient().ToString());
    }
    RETURN_IF_ERROR(authority.Keep(identities));
    const std::vector<StoreLocation> stores = record.StoresOf(name);
    RETURN_IF_ERROR(authority.Save());
    // The other clusters must tell of one that the kit lacks, or has in another store.
    if (is_new && (!NeedsNewKit() || moved_.contains(name)))
      AnnounceCluster(context, kit_, {.name = name, .stores = stores});
    return absl::OkStatus();
  }

  std::set<std::string> ToRevoke(const repository::KitRecord& record,
                                 const FormerKeys& former) const {
    std::set<std::string> signers;
    for (const auto& [signer, host] : former.signers) {
      if (signer != kit_.Signer() && !record.signers.contains(signer)) signers.insert(signer);
    }
    return signers;
  }

  absl::Status CarryTrustOver(Authority& authority, const FormerKeys& former) const {
    repository::KitRecord& record = authority.record();
    record.revoked.insert(former.revoked.begin(), former.revoked.end());
    record.replaced_recipients.insert(former.replaced_recipients.begin(),
                                      former.replaced_recipients.end());
    vault::SignatureMarks marks = former.listed;
    if (why_ == Renewal::kStolen) {
      record.revoking.merge(ToRevoke(record, former));
      record.revoked.insert(record.revoking.begin(), record.revoking.end());
      ASSIGN_OR_RETURN(vault::SignatureMarks existing,
                       repository::CollectSignatures(authority.folders(), record.revoking));
      marks.merge(existing);
    }
    for (const auto& [signer, host] : former.signers) {
      if (!record.revoked.contains(signer) && signer != kit_.Signer())
        record.signers.try_emplace(signer, repository::KitRecord::Endorsement{.host = host});
    }
    return repository::ListSignatures(authority.folders(), std::move(marks), authority.key(),
                                      &record);
  }

  // The clusters that share a keeper with this one, directly or not.
  std::set<std::string> GroupOf(const std::string& name) const {
    std::set<std::string> group = {name};
    for (size_t before = 0; before != group.size();) {
      before = group.size();
      for (const std::string& member : std::set(group)) {
        for (const ParsedKeeper& keeper : keepers_.at(member)) {
          for (const config::Cluster& cluster : keeper.config.clusters) group.insert(cluster.name);
        }
      }
    }
    return group;
  }

  // The identity of a group must open nothing to a keeper that it could not read so far.
  absl::Status CheckNoKeeperGains(const std::string& name) const {
    for (const std::string& other : GroupOf(name)) {
      for (const ParsedKeeper& keeper : keepers_.at(name)) {
        const auto holds = [&](const std::string& recipient) {
          return repository::FindIdentity(keeper.identities, recipient) != nullptr;
        };
        const auto is_closed = [&](const ParsedKeeper& writer) {
          const config::Encryption& theirs = writer.config.encryption;
          return !theirs.none() && std::ranges::none_of(theirs.recipients, holds);
        };
        if (keeper.config.FindCluster(other) != nullptr ||
            keeper.config.encryption.identity_file.empty() ||
            std::ranges::none_of(keepers_.at(other), is_closed)) {
          continue;
        }
        return Failure(kUnsafe,
                       fmt::format("the keeper of {} would get an identity that opens `{}`: give "
                                   "each keeper of several clusters a configuration for each",
                                   keeper.host, other));
      }
    }
    return absl::OkStatus();
  }

  // Clusters that share a keeper share its identity.
  const vault::Identity& NewIdentityFor(const std::string& name) {
    return new_identities_
        .try_emplace(*GroupOf(name).begin(), vault::Identity::Generate(context_.env.random))
        .first->second;
  }

  void Adopt(const std::string& name, const FormerKeys& former, repository::KitRecord* record,
             std::vector<vault::Identity>* identities) {
    if (former.is_encrypted) {
      const vault::Identity* const in_use =
          repository::FindIdentity(*identities, former.recipient_in_use);
      const vault::Identity identity = in_use != nullptr ? *in_use : NewIdentityFor(name);
      repository::AddIdentity(identity, identities);
      record->recipient = identity.recipient().ToString();
      record->other_recipients = former.other_recipients;
    }
    for (const ParsedKeeper& keeper : keepers_.at(name)) {
      if (keeper.signer.empty() || record->revoked.contains(keeper.signer)) continue;
      record->signers[keeper.signer] = {keeper.host, record->recipient, /*as_found=*/true};
    }
  }

  void Replace(const Context& context, const FormerKeys& former, repository::KitRecord* record,
               std::vector<vault::Identity>* identities) {
    const bool is_stolen = why_ == Renewal::kStolen;
    record->rotating = true;
    // Without encryption no new recipient tells the old keys from the new ones.
    for (auto& [signer, endorsement] : record->signers)
      endorsement = {.host = endorsement.host, .recipient = "none"};
    if (!former.is_encrypted) return;
    record->replaced_recipients.insert(former.keepers_recipients.begin(),
                                       former.keepers_recipients.end());
    for (size_t i = 0; i + 1 < kit_.identities.size(); ++i)
      record->replaced_recipients.insert(kit_.identities[i].recipient().ToString());
    record->other_recipients = is_stolen ? std::vector<std::string>() : former.other_recipients;
    for (const std::string& other :
         is_stolen ? former.other_recipients : std::vector<std::string>()) {
      record->replaced_recipients.insert(other);
      context.messages.Warn(fmt::format(
          "new backups of `{}` are not encrypted to {} any more: nothing tells that it is safe",
          context.cluster.name, other));
    }
    const vault::Identity& identity = NewIdentityFor(context.cluster.name);
    identities->push_back(identity);
    record->recipient = identity.recipient().ToString();
  }

  // So that nobody sets up a keeper with it by mistake. It does not stop a thief.
  absl::Status RetireOldKit() const {
    std::set<std::string> added;
    for (const auto& [name, keepers] : keepers_) {
      if (left_out_.contains(name)) continue;
      ASSIGN_OR_RETURN(
          Authority authority,
          Authority::Begin(ContextFor(context_, config_, *config_.FindCluster(name)), old_));
      authority.record().kit_replaced = true;
      RETURN_IF_ERROR(authority.Save());
      for (const config::KitCluster& one : authority.record().clusters) {
        if (!keepers_.contains(one.name)) added.insert(one.name);
      }
    }
    for (const std::string& name : added) {
      context_.messages.Warn(
          fmt::format("cluster {} was just added to the old kit, and keeps its keys. Keep that kit "
                      "for it, and repeat this command",
                      name));
    }
    return absl::OkStatus();
  }

  const Context& context_;
  const Renewal why_;
  const config::Kit old_;
  std::map<std::string, Keepers> keepers_;  // by each cluster that is covered
  const BusyClusters& busy_;
  config::Config config_;  // with the old kit, and the keepers' stores
  std::map<std::string, FormerKeys> former_;
  std::map<std::string, std::string> left_out_;  // why, by cluster
  std::vector<KitInFolder> passed_;              // made from the old kit, and replaced since
  std::set<std::string> moved_;                  // the clusters that left their store meanwhile
  config::Kit kit_;                              // from here on
  std::map<std::string, vault::Identity> new_identities_;
};

}  // namespace

absl::StatusOr<OpenedKit> BeginRotation(const Context& context, Renewal why,
                                        const std::vector<ClusterKeepers>& clusters,
                                        const BusyClusters& busy) {
  if (context.kit.empty()) return Failure(kUsage, "give the recovery kit with --kit");
  ASSIGN_OR_RETURN(config::Kit kit, ReadKit(context.env.files, context.kit));
  ASSIGN_OR_RETURN(auto keepers, KeepersByCluster(clusters));
  return Rotation(context, why, std::move(kit), std::move(keepers), busy).Begin();
}

absl::Status CheckLaterKits(const Context& context) {
  ASSIGN_OR_RETURN(config::Kit kit, ReadKit(context.env.files, context.kit));
  const BusyClusters none;
  return Rotation(context, Renewal::kStolen, std::move(kit), {}, none).CheckLaterKits();
}

absl::Status KeepsStolenKeys(const std::string& cluster, const absl::Status& why) {
  return Failure(ExitOf(why), fmt::format("cluster {} keeps its keys: {}. Keep the old kit for it, "
                                          "and repeat this command once that is fixed",
                                          cluster, base::Message(why)));
}

absl::Status FinishRotation(const Context& context, const FoldersOfKeepers& folders) {
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(context));
  repository::KitRecord& record = authority.record();
  if (!record.revoking.empty()) {
    RETURN_IF_ERROR(CheckBucketsAnswer(context, authority.folders().stores()));
    ASSIGN_OR_RETURN(vault::SignatureMarks marks,
                     repository::CollectSignatures(authority.folders(), record.revoking));
    ASSIGN_OR_RETURN(vault::SignatureMarks told,
                     repository::SignaturesInLines(folders.signature_lines, record.revoking));
    marks.merge(told);
    for (const repository::OpenedStore& store : authority.folders().stores()) {
      const std::string& path = context.config.FindStore(store.name)->path;
      if (store.status.ok() || folders.paths.contains(path)) continue;
      context.messages.Warn(fmt::format("{}: {}; what only that store has is not trusted any more",
                                        path, base::Message(store.status)));
    }
    RETURN_IF_ERROR(repository::ListSignatures(authority.folders(), std::move(marks),
                                               authority.key(), &record));
  }
  record.revoking.clear();
  record.rotating = false;
  return authority.Save();
}

}  // namespace ops
