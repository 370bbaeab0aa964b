#include "ops/former_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "imports/import.h"
#include "ops/authority.h"
#include "ops/backups.h"
#include "repository/keyring.h"
#include "repository/keys_in_force.h"
#include "repository/signature_lists.h"

namespace ops {
namespace {

// The signers of the other kits that have revoked one of `signers`.
std::set<std::string> KitsThatRevoke(repository::KitFolders& folders,
                                     const std::vector<std::string>& signers) {
  std::set<std::string> kits;
  for (const vault::VerifyingKey& other : repository::KitsNamedIn(folders)) {
    // The callers report stores that cannot be read.
    const auto record = repository::ReadKitRecord(folders, other).value_or(std::nullopt);
    const auto is_revoked = [&](const std::string& one) { return record->revoked.contains(one); };
    if (record.has_value() && std::ranges::any_of(signers, is_revoked))
      kits.insert(other.ToString());
  }
  return kits;
}

class FormerKeysFinder {
 public:
  FormerKeysFinder(const Context& context, const config::Kit& kit, Renewal why,
                   const std::vector<ParsedKeeper>& keepers)
      : context_(context),
        kit_(kit),
        why_(why),
        keepers_(keepers),
        folders_(Backups::Of(context.env, context.config, context.cluster,
                             {.cancelled = context.cancelled})) {}

  absl::StatusOr<FormerKeys> Run() {
    if (!context_.cluster.unusable.empty()) return Failure(kUnreachable, context_.cluster.unusable);
    if (kit_.signing.has_value()) {
      ASSIGN_OR_RETURN(record_, AddRecordOf(kit_.Signer()));
    }
    if (record_.has_value() && record_->kit_replaced && why_ != Renewal::kStolen)
      return Failure(kKey, "this kit was replaced by `keys rotate --stolen`: use the new one");
    if (why_ == Renewal::kStolen) {
      former_.later_kits = KitsThatRevoke(
          folders_, kit_.signing ? std::vector{kit_.Signer()} : context_.cluster.signers);
    }
    // This would endorse the stolen signers.
    if (!record_.has_value() && why_ != Renewal::kStolen &&
        kit_.replaces.starts_with(kStolenMark) &&
        kit_.FindCluster(context_.cluster.name) != nullptr) {
      return Failure(kKey, fmt::format("`{}` may still have the keys from before a theft: run "
                                       "`engram-keeper keys rotate --stolen` with the earlier kit",
                                       context_.cluster.name));
    }
    RETURN_IF_ERROR(CheckKitFits());
    RETURN_IF_ERROR(AddSigners());
    if (why_ == Renewal::kStolen) RETURN_IF_ERROR(CheckBucketsAnswer(context_, folders_.stores()));
    RETURN_IF_ERROR(AddIdentities());
    AddRecipients();
    AddStores();
    return std::move(former_);
  }

 private:
  absl::StatusOr<std::optional<repository::KitRecord>> AddRecordOf(const std::string& kit_signer) {
    ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(kit_signer));
    auto record = repository::ReadKitRecord(folders_, key);
    if (!record.ok()) return WithExit(kUnreachable, record.status());
    AddSigner(kit_signer, "");
    if (!record->has_value()) return record;
    for (const std::string& signer : (*record)->revoked) {
      // Keepers that an interrupted rotation has not reached still sign with it.
      if (why_ == Renewal::kStolen && (*record)->revoking.contains(signer)) {
        AddSigner(signer, "");
      } else {
        former_.revoked.insert(signer);
        former_.signers.erase(signer);
      }
    }
    for (const auto& [signer, endorsement] : (*record)->signers)
      AddSigner(signer, endorsement.host);
    repository::SignatureLists lists = repository::ReadSignatureLists(folders_, key);
    if (why_ == Renewal::kStolen && !lists.HasAllOf(**record)) {
      context_.messages.Warn(fmt::format(
          "the stores of `{}` have lost a list of signatures from an earlier theft, so the new kit "
          "does not trust the backups on it: keep the old kit",
          context_.cluster.name));
    }
    former_.listed.merge(lists.marks);
    former_.replaced_recipients.insert((*record)->replaced_recipients.begin(),
                                       (*record)->replaced_recipients.end());
    former_.shared_recipients.insert((*record)->shared_recipients.begin(),
                                     (*record)->shared_recipients.end());
    if (!(*record)->recipient.empty()) former_.keepers_recipients.insert((*record)->recipient);
    return record;
  }

  void AddSigner(const std::string& signer, const std::string& host) {
    if (signer.empty() || former_.revoked.contains(signer)) return;
    std::string& known = former_.signers[signer];
    if (known.empty()) known = host;
  }

  // False for a configuration from before a theft, which a bundle or a forgotten host may have.
  bool IsInForce(const ParsedKeeper& keeper) const {
    return !former_.revoked.contains(keeper.config.kit_signer) &&
           !former_.revoked.contains(keeper.signer) &&
           (!keeper.config.kit_signer.empty() || former_.revoked.empty());
  }

  bool IsOfKit(const std::string& recipient) const {
    return repository::FindIdentity(kit_.identities, recipient) != nullptr;
  }

  // A kit of another cluster must not take these keepers over, nor one whose identity was replaced.
  absl::Status CheckKitFits() {
    const auto fits = [&](const ParsedKeeper& keeper) {
      const config::Config& theirs = keeper.config;
      if (!kit_.identities.empty() && !theirs.encryption.none()) {
        return std::ranges::any_of(theirs.encryption.recipients,
                                   [&](const std::string& one) { return IsOfKit(one); });
      }
      return (kit_.signing.has_value() && theirs.kit_signer == kit_.Signer()) ||
             std::ranges::any_of(kit_.clusters, [&](const config::KitCluster& cluster) {
               return std::ranges::any_of(cluster.signers, [&](const std::string& signer) {
                 return signer == keeper.signer ||
                        std::ranges::count(theirs.trusted_signers, signer) > 0;
               });
             });
    };
    // An interrupted command may have given every keeper the keys of a new kit that is lost now.
    const bool may_continue =
        kit_.signing.has_value()
            ? record_.has_value() && (record_->kit_replaced || !former_.later_kits.empty())
            : IsKnownToKeepersKit();
    const auto has_no_keys = [](const ParsedKeeper& keeper) { return keeper.signer.empty(); };
    if (may_continue || std::ranges::all_of(keepers_, has_no_keys) ||
        std::ranges::any_of(keepers_, fits)) {
      return absl::OkStatus();
    }
    return Failure(kKey,
                   fmt::format("no keeper of `{}` uses the keys of {}: it is another cluster's "
                               "kit, or out of date; use the newest kit of this cluster",
                               context_.cluster.name, context_.kit));
  }

  // Whether the kit that a keeper names has a record of one of this kit's signers.
  bool IsKnownToKeepersKit() {
    for (const ParsedKeeper& keeper : keepers_) {
      const auto key = vault::VerifyingKey::Parse(keeper.config.kit_signer);
      if (!key.ok()) continue;
      const auto record = repository::ReadKitRecord(folders_, *key).value_or(std::nullopt);
      for (const std::string& signer : context_.cluster.signers) {
        if (record.has_value() &&
            (record->signers.contains(signer) || record->revoked.contains(signer)))
          return true;
      }
    }
    return false;
  }

  absl::Status AddSigners() {
    for (const std::string& signer : context_.cluster.signers) AddSigner(signer, "");
    for (const std::string& signer : context_.config.trusted_signers) AddSigner(signer, "");
    std::set<std::string> never(context_.config.revoked_signers.begin(),
                                context_.config.revoked_signers.end());
    std::set<std::string> kits = {"", kit_.Signer()};
    for (const ParsedKeeper& keeper : keepers_) {
      const config::Config& theirs = keeper.config;
      never.insert(theirs.revoked_signers.begin(), theirs.revoked_signers.end());
      if (!IsInForce(keeper)) continue;
      AddSigner(keeper.signer, keeper.host);
      for (const std::string& signer : theirs.trusted_signers) AddSigner(signer, "");
      if (kits.insert(theirs.kit_signer).second)
        RETURN_IF_ERROR(AddRecordOf(theirs.kit_signer).status());
    }
    for (const std::string& signer : never) former_.signers.erase(signer);
    return absl::OkStatus();
  }

  // The lists of recipients that the backups have, with the imports.
  absl::StatusOr<std::set<std::vector<std::string>>> RecipientsOfBackups() const {
    config::Config all_trusted = context_.config;
    for (const auto& [signer, host] : former_.signers)
      all_trusted.trusted_signers.push_back(signer);
    std::set<std::vector<std::string>> lists;
    for (const std::string& name :
         {context_.cluster.name, imports::ImportedName(context_.cluster.name)}) {
      ASSIGN_OR_RETURN(const Backups backups,
                       Backups::Open(context_.env, all_trusted, context_.cluster,
                                     {.cancelled = context_.cancelled, .stored_as = name}));
      if (backups.catalog().untrusted_signer && backups.inventory().objects.empty() &&
          name == context_.cluster.name) {
        return Failure(kKey, fmt::format("no backup of `{}` has a signer of {}: it is another "
                                         "cluster's kit, or out of date",
                                         name, context_.kit));
      }
      for (const catalog::Object& object : backups.inventory().objects) {
        if (!object.pruned && !object.recipients->empty()) lists.insert(*object.recipients);
      }
    }
    return lists;
  }

  absl::Status AddIdentities() {
    const auto given = repository::LoadReaderKeys(context_.env, context_.config);
    if (!given.ok()) return WithExit(kKey, given.status());
    std::vector<vault::Identity>& identities = former_.identities;
    for (const ParsedKeeper& keeper : keepers_) {
      for (const vault::Identity& identity : keeper.identities) {
        const std::string recipient = identity.recipient().ToString();
        if (IsOfKit(recipient)) continue;
        repository::AddIdentity(identity, &identities);
        if (former_.recipient_in_use.empty() &&
            std::ranges::count(keeper.config.encryption.recipients, recipient) > 0) {
          former_.recipient_in_use = recipient;
        }
      }
    }
    std::vector<vault::Identity> openers = given->identities;
    openers.insert(openers.end(), identities.begin(), identities.end());
    for (const vault::Identity& identity : repository::ReadKeyring(folders_, openers))
      repository::AddIdentity(identity, &identities);
    for (const vault::Identity& identity : identities)
      former_.keepers_recipients.insert(identity.recipient().ToString());
    if (record_.has_value()) return absl::OkStatus();

    // Only backups from before the first record can have an identity that no keyring holds.
    ASSIGN_OR_RETURN(const auto lists, RecipientsOfBackups());
    bool closed = false;
    for (const std::vector<std::string>& recipients : lists) {
      // `init` and `recover` put the keepers' recipient first.
      if (recipients.size() > 1 && !kit_.identities.empty() && !IsOfKit(recipients.front()))
        former_.keepers_recipients.insert(recipients.front());
      // A kit that can sign may have further clusters, which its identities open too.
      if (kit_.signing.has_value() || std::ranges::any_of(recipients, [&](const std::string& one) {
            return repository::FindIdentity(identities, one) != nullptr;
          })) {
        continue;
      }
      // A recovery identity may be shared with other clusters, so no node gets one that it lacks.
      bool held = false;
      for (const ParsedKeeper& keeper : keepers_) {
        for (const std::string& recipient : recipients) {
          const auto* const identity = repository::FindIdentity(keeper.identities, recipient);
          if (identity != nullptr) repository::AddIdentity(*identity, &identities);
          held = held || identity != nullptr;
        }
      }
      closed = closed || !held;
    }
    if (closed) {
      context_.messages.Note(fmt::format(
          "some backups of `{0}` are for no identity of its keepers. If those are to read them, "
          "run this on one of their hosts: engram-keeper keys rewrap {0} --yes --identity KIT",
          context_.cluster.name));
    }
    return absl::OkStatus();
  }

  void AddRecipients() {
    std::vector<std::string> in_use;
    bool any_keeper = false, any_encrypts = false;
    for (const ParsedKeeper& keeper : keepers_) {
      const config::Encryption& encryption = keeper.config.encryption;
      any_encrypts = any_encrypts || !encryption.none();
      if (!IsInForce(keeper)) continue;
      any_keeper = true;
      in_use.insert(in_use.end(), encryption.recipients.begin(), encryption.recipients.end());
      // A bundle has the configuration without the identity.
      if (keeper.identities.empty() && !encryption.identity_file.empty() &&
          encryption.recipients.size() > 1 && !IsOfKit(encryption.recipients.front())) {
        former_.keepers_recipients.insert(encryption.recipients.front());
      }
    }
    if (!any_keeper && record_.has_value()) in_use = record_->other_recipients;
    former_.is_encrypted =
        keepers_.empty() ? !record_.has_value() || !record_->recipient.empty() : any_encrypts;
    for (const std::string& recipient : in_use) {
      if (!IsOfKit(recipient) && !former_.keepers_recipients.contains(recipient) &&
          !former_.replaced_recipients.contains(recipient) &&
          std::ranges::count(former_.other_recipients, recipient) == 0) {
        former_.other_recipients.push_back(recipient);
      }
    }
  }

  // A stolen kit may have recorded any store, so it counts only if the kit or a keeper names it.
  void AddSourceOfMove(const StoreLocation& source) {
    const auto is_it = [&](const StoreLocation& one) {
      return one.location == source.location && one != former_.successor;
    };
    if (std::ranges::any_of(former_.stores, is_it)) {
      former_.moving_from = source;
    } else {
      AddLocations({source}, &former_.former_stores);
    }
  }

  void AddStores() {
    const std::string& name = context_.cluster.name;
    std::vector<StoreLocation> written;
    for (const ParsedKeeper& keeper : keepers_)
      AddLocations(PortableStores(keeper.config, *keeper.config.FindCluster(name)), &written);
    if (const config::KitCluster* listed = kit_.FindCluster(name)) former_.stores = listed->stores;
    if (record_.has_value()) {
      former_.former_stores = record_->former_stores;
      std::erase_if(former_.former_stores,
                    [&](const StoreLocation& one) { return std::ranges::count(written, one) > 0; });
      if (written.empty()) written = record_->StoresOf(name);
      if (record_->successor.has_value() && std::ranges::count(written, *record_->successor) > 0)
        former_.successor = record_->successor;
    }
    AddLocations(written, &former_.stores);
    if (former_.successor && record_ && record_->moving_from)
      AddSourceOfMove(*record_->moving_from);
    std::erase_if(former_.stores, [&](const StoreLocation& one) {
      return std::ranges::count(former_.former_stores, one) > 0;
    });
    if (former_.stores.empty()) former_.stores = PortableStores(context_.config, context_.cluster);
  }

  const Context& context_;
  const config::Kit& kit_;
  const Renewal why_;
  const std::vector<ParsedKeeper>& keepers_;
  repository::KitFolders folders_;
  std::optional<repository::KitRecord> record_;  // of `kit_`
  FormerKeys former_;
};

}  // namespace

absl::StatusOr<FormerKeys> FindFormerKeys(const Context& context, const config::Kit& kit,
                                          Renewal why, const std::vector<ParsedKeeper>& keepers) {
  return FormerKeysFinder(context, kit, why, keepers).Run();
}

bool IsVoidKit(repository::KitFolders& folders, const config::Kit& kit) {
  if (!kit.signing.has_value() || !kit.replaces.starts_with(kStolenMark)) return false;
  const auto own =
      repository::ReadKitRecord(folders, kit.signing->verifying_key()).value_or(std::nullopt);
  return own.has_value() && !own->kit_replaced &&
         !std::ranges::includes(own->revoked, KitsThatRevoke(folders, {kit.Signer()}));
}

absl::Status CheckBucketsAnswer(const Context& context,
                                const std::vector<repository::OpenedStore>& stores) {
  for (const repository::OpenedStore& store : stores) {
    const config::Store& configured = *context.config.FindStore(store.name);
    if (store.status.ok() || configured.type != config::Store::Type::kS3) continue;
    return Failure(kUnreachable, fmt::format("{}: {}; its backups must be listed to stay trusted",
                                             config::PortableLocation(configured).location,
                                             base::Message(store.status)));
  }
  return absl::OkStatus();
}

}  // namespace ops
