#include "ops/recover_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/status.h"
#include "engine/scripts.h"
#include "ops/backups.h"
#include "ops/rotation.h"
#include "repository/keys_in_force.h"
#include "repository/kit_record.h"

namespace ops {
namespace {

std::optional<FoundKeeper> KeeperOfMember(const recover::Member& member) {
  const auto config = engine::KeeperConfigOf(member.files, member.setup);
  if (!config.has_value() || recover::SignerOf(member.files, member.setup).empty())
    return std::nullopt;
  const std::string& path = member.setup.keeper_config;
  return FoundKeeper{.host = member.seat.name,
                     .config_path = path,
                     .config = engine::ContentOf(member.files, path),
                     .identity = engine::ContentOf(member.files, config->encryption.identity_file),
                     .signing_key = engine::ContentOf(member.files, config->signing_key_file)};
}

absl::Status RenewKeeperOfMember(const Context& context, const recover::Fleet& fleet,
                                 const std::string& token, const FoundKeeper& keeper,
                                 recover::Member* member) {
  ASSIGN_OR_RETURN(const KeeperChange change, RenewKeeper(context, keeper));
  std::vector<engine::Put> puts;
  for (const KeeperChange::File& changed : change.write) {
    const engine::File& old = member->files[changed.path];
    puts.push_back({changed.path,
                    {.content = changed.content, .user = old.user, .group = old.group},
                    /*replace=*/true});
  }
  RETURN_IF_ERROR(fleet.remote(member->destination)
                      .Change(engine::kRunInput, {.input = engine::PutScript(puts, token)}));
  for (engine::Put& put : puts) member->files[put.path] = std::move(put.file);
  return absl::OkStatus();
}

std::optional<repository::KitRecord> RecordOfKit(repository::KitFolders& folders,
                                                 const std::string& signer) {
  const auto key = vault::VerifyingKey::Parse(signer);
  // Stores that cannot be read are reported with the backups.
  return key.ok() ? repository::ReadKitRecord(folders, *key).value_or(std::nullopt) : std::nullopt;
}

// A kit of release 0.3 has no record of its own, so those of its successors must tell.
bool IsRevokedByAnotherKit(repository::KitFolders& folders, const config::Kit& kit) {
  if (kit.identities.empty()) return false;
  const std::string recipient = kit.identities.back().recipient().ToString();
  for (const vault::VerifyingKey& other : repository::KitsNamedIn(folders)) {
    const std::optional<repository::KitRecord> record = RecordOfKit(folders, other.ToString());
    if (record && !record->revoked.empty() && record->replaced_recipients.contains(recipient))
      return true;
  }
  return false;
}

}  // namespace

absl::Status CheckKitIsNotStolen(const Context& context) {
  if (context.kit.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(context.env.files, context.kit));
  repository::KitFolders folders(Backups::Of(context.env, context.config, context.cluster));
  const bool is_stolen =
      kit.signing.has_value()
          ? RecordOfKit(folders, kit.Signer()).value_or(repository::KitRecord()).kit_replaced
          : IsRevokedByAnotherKit(folders, kit);
  if (!is_stolen) return absl::OkStatus();
  return Failure(kKey, fmt::format("{} was replaced by `keys rotate --stolen`: use the new kit. If "
                                   "that is lost, repeat that command with this one, and --gone "
                                   "for each lost member",
                                   context.kit));
}

bool IsRevocationUnfinished(const Context& context) {
  repository::KitFolders folders(Backups::Of(context.env, context.config, context.cluster));
  const auto record = RecordOfKit(folders, context.config.kit_signer);
  return record.has_value() && !record->revoking.empty();
}

recover::LeftStores StoresThatWereLeft(const Context& context) {
  if (context.config.kit_signer.empty()) return {};
  repository::KitFolders folders(Backups::Of(context.env, context.config, context.cluster));
  const auto record = RecordOfKit(folders, context.config.kit_signer);
  return {context.cluster.name, record.value_or(repository::KitRecord()).former_stores};
}

absl::Status IssueKeysToNewKeepers(const Context& context, const recover::Fleet& fleet,
                                   recover::Plan* plan) {
  if (context.config.kit_file.empty() || plan->journal.rehearsal) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const repository::ReaderKeys keys,
      repository::KeysInForce(Backups::Of(context.env, context.config, context.cluster)));
  ClusterKeepers unknown{.cluster = context.cluster.name};
  std::vector<recover::Member*> members;  // of those
  bool any_known = false;
  for (recover::Member& member : plan->members) {
    std::optional<FoundKeeper> keeper = KeeperOfMember(member);
    if (!keeper.has_value()) continue;
    const std::string signer = recover::SignerOf(member.files, member.setup);
    const bool is_known = std::ranges::any_of(keys.trusted, [&](const vault::VerifyingKey& key) {
      return !key.limited() && key.ToString() == signer;
    });
    any_known = any_known || is_known;
    if (is_known) continue;
    unknown.keepers.push_back(*std::move(keeper));
    members.push_back(&member);
  }
  if (members.empty()) return absl::OkStatus();

  // No keeper is left to wait for. The lost ones may have had the keys of an unfinished rotation.
  if (!any_known) {
    RETURN_IF_ERROR(FinishRotation(context));
    // The keys of this plan have signed nothing, and once endorsed would pass for issued ones.
    ClusterKeepers lost = unknown;
    for (size_t i = 0; i < members.size(); ++i) {
      if (std::ranges::count(members[i]->install, lost.keepers[i].config_path, &engine::Put::path) >
          0)
        lost.keepers[i].signing_key.clear();
    }
    RETURN_IF_ERROR(BeginRotation(context, Renewal::kRoutine, {lost}).status());
    RETURN_IF_ERROR(FinishRotation(context));
  }
  for (size_t i = 0; i < members.size(); ++i) {
    RETURN_IF_ERROR(
        RenewKeeperOfMember(context, fleet, plan->journal.token, unknown.keepers[i], members[i]));
  }
  return absl::OkStatus();
}

}  // namespace ops
