#include "ops/keys.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "maintenance/import.h"
#include "maintenance/prune.h"
#include "maintenance/repair.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/copy.h"
#include "repository/writer.h"
#include "vault/age_keys.h"
#include "vault/signing.h"

namespace ops {
namespace {

absl::Status WriteKeyFile(base::Files& files, const std::string& path, std::string_view content) {
  ASSIGN_OR_RETURN(const auto file,
                   files.Open(path, {.write = true, .create = true, .exclusive = true}));
  RETURN_IF_ERROR(file->Append(content));
  RETURN_IF_ERROR(file->Sync());
  return files.SyncDirectory(base::DirName(path));
}

void WarnOfImports(const Context& context, const Backups& backups) {
  if (context.cluster.name.ends_with(maintenance::ImportedName(""))) return;
  const std::string name = maintenance::ImportedName(context.cluster.name);
  for (const ledger::ReadableStore& store : backups.readable()) {
    const auto any =
        store.store->List({.prefix = name + "/", .limit = 1},
                          stores::Deadline::In(context.env.clock, std::chrono::minutes(1)));
    if (any.ok() && any->empty()) continue;
    changes::CommandTarget imports = ConfiguredTargetOf(context);
    imports.cluster = name;
    return context.messages.Warn(
        fmt::format("imports are not covered: before an old identity is destroyed, also run "
                    "`{}`",
                    changes::CommandLine(imports, "keys rewrap", "")));
  }
}

absl::Status CheckRewrappable(const Context& context, const Backups& backups) {
  if (context.config.encryption.none()) {
    return Failure(kUsage, "keys rewrap: the configuration has `encryption: none`");
  }
  if (backups.keys().identities.empty()) {
    return Failure(
        kKey, "keys rewrap: set encryption.identity_file to an identity that opens the backups");
  }
  if (!backups.catalog().findings.empty() || !backups.catalog().unreadable.empty() ||
      backups.readable().size() != backups.stores().size()) {
    return Failure(
        kUnsafe,
        fmt::format(
            "nothing is rewrapped while a log is damaged or a store cannot be read: run `{}`",
            ConfiguredCommand(context, "verify")));
  }
  return absl::OkStatus();
}

RewrapResult DescribeRewrapPlan(const maintenance::RewrapPlan& plan) {
  RewrapResult result{.bytes = plan.bytes};
  for (const catalog::Object* o : plan.objects) {
    result.objects.push_back(
        {.name = o->name, .stored_bytes = o->stored_bytes, .recipients = *o->recipients});
  }
  for (const maintenance::RewrapPlan::RollUp& roll_up : plan.roll_ups) {
    result.roll_ups.push_back({.name = roll_up.container->name,
                               .stored_bytes = roll_up.container->stored_bytes,
                               .segments = roll_up.segments.size()});
  }
  return result;
}

// Old copies stay in the other stores.
std::vector<ledger::ReadableStore> StoresThatMayDelete(const Backups& backups) {
  std::vector<ledger::ReadableStore> deleting;
  for (const ledger::ReadableStore& store : backups.readable()) {
    auto opened = backups.ForDeleting(store.name);
    if (opened.ok()) deleting.push_back({store.name, *std::move(opened)});
  }
  return deleting;
}

absl::Status OutcomeOfRewrap(const Context& context,
                             const std::vector<repository::BadCopy>& failed) {
  if (failed.empty()) return absl::OkStatus();
  Exit exit = kUnreachable;
  for (const repository::BadCopy& bad : failed) {
    // A missing key is what has to be fixed first.
    if (absl::IsPermissionDenied(bad.why) && bad.store.empty()) {
      return Failure(kKey,
                     "some objects were not rewrapped: no identity in identity_file opens them");
    }
    exit = absl::IsDataLoss(bad.why) ? kDamaged : kUnreachable;
  }
  return Failure(exit,
                 fmt::format("some objects were not rewrapped: run `{}`, then repeat the command",
                             ConfiguredCommand(context, "verify")));
}

}  // namespace

absl::StatusOr<std::string> GenerateIdentity(repository::Environment env, const std::string& path) {
  const vault::Identity identity = vault::Identity::Generate(env.random);
  std::string recipient = identity.recipient().ToString();
  const std::string content =
      fmt::format("# public key: {}\n{}\n", recipient, identity.ToSecret().view());
  RETURN_IF_ERROR(WithExit(kUsage, WriteKeyFile(env.files, path, content)));
  return recipient;
}

absl::StatusOr<std::string> GenerateSigningKey(repository::Environment env,
                                               const std::string& path) {
  const vault::SigningKey key = vault::SigningKey::Generate(env.random);
  RETURN_IF_ERROR(WithExit(kUsage, WriteKeyFile(env.files, path, key.ToSecret().view())));
  return key.verifying_key().ToString();
}

absl::StatusOr<KeysResult> ListKeys(repository::Environment env, const config::Config& config) {
  const auto keys = repository::LoadReaderKeys(env, config);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  KeysResult result{.recipients = config.encryption.recipients};
  for (const vault::Identity& identity : keys->identities)
    result.identities.push_back(identity.recipient().ToString());
  for (const vault::VerifyingKey& key : keys->trusted)
    result.trusted_signers.push_back(key.ToString());
  return result;
}

nlohmann::json ToJson(const KeysResult& result) {
  return {{"recipients", result.recipients},
          {"identities", result.identities},
          {"trusted_signers", result.trusted_signers}};
}

absl::StatusOr<RewrapResult> Rewrap(const Context& context, const RewrapRequest& request) {
  const repository::Environment& env = context.env;
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context));
  OpenSegments(context, &backups);
  WarnOfImports(context, backups);
  RETURN_IF_ERROR(CheckRewrappable(context, backups));
  const auto keys = repository::LoadWriterKeys(env, context.config);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  ASSIGN_OR_RETURN(
      const std::string writer,
      repository::ProvenWriterId(env, context.config, context.cluster, backups.readable()));

  const maintenance::RewrapPlan plan =
      maintenance::PlanRewrap(backups.inventory(), keys->seal.recipients);
  context.messages.Warn(
      "rewrapping lets new keys open old backups, but does not revoke the old keys: whoever has an "
      "old key and an old copy can still open it");
  RewrapResult result = DescribeRewrapPlan(plan);
  if (!request.execute) return result;

  const std::vector<ledger::ReadableStore> deleting = StoresThatMayDelete(backups);
  const auto note = [&](const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts,
                        catalog::Time not_before = {}) {
    return backups.Note(timeline, facts, not_before);
  };
  // What an earlier run left undone: the new manifests, and then the old copies.
  std::vector<repository::BadCopy> undescribed;
  RETURN_IF_ERROR(maintenance::RestoreSidecars(backups, /*check=*/false, &undescribed).status());
  const auto swept = maintenance::Prune(backups, {}, note);
  if (!swept.ok()) context.messages.Warn(std::string(base::Message(swept.status())));
  const maintenance::RewrapWorld world{
      .files = env.files,
      .clock = env.clock,
      .random = env.random,
      .identities = backups.keys().identities,
      .recipients = keys->seal.recipients,
      .stores = backups.readable(),
      .emptied = deleting,
      .scratch_dir =
          base::JoinPath(base::JoinPath(context.config.state_dir, "rewrap"), context.cluster.name),
      .writer = writer,
      .note = note,
      .progress = request.on_progress,
      .known = &backups.catalog(),
      .key = &keys->signing};
  ASSIGN_OR_RETURN(maintenance::RewrapResult done,
                   maintenance::Rewrap(world, backups.inventory(), plan));
  done.failed.insert(done.failed.end(), undescribed.begin(), undescribed.end());
  result.outcome = OutcomeOfRewrap(context, done.failed);
  result.done = std::move(done);
  return result;
}

nlohmann::json ToJson(const RewrapResult& result) {
  if (result.done.has_value()) {
    nlohmann::json left = nlohmann::json::array();
    for (const repository::BadCopy& old : result.done->left)
      left.push_back({{"name", old.name}, {"store", old.store}});
    return {{"rewrapped", result.done->rewrapped},
            {"bytes", result.done->bytes},
            {"failed", ToJson(result.done->failed)},
            {"left", left}};
  }
  nlohmann::json objects = nlohmann::json::array();
  for (const RewrapResult::Item& item : result.objects) {
    objects.push_back({{"name", item.name},
                       {"stored_bytes", item.stored_bytes},
                       {"recipients", item.recipients}});
  }
  nlohmann::json roll_ups = nlohmann::json::array();
  for (const RewrapResult::Item& item : result.roll_ups) {
    roll_ups.push_back(
        {{"name", item.name}, {"stored_bytes", item.stored_bytes}, {"segments", item.segments}});
  }
  return {{"objects", objects}, {"roll_ups", roll_ups}};
}

}  // namespace ops
