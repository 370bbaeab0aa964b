#include "ops/backups.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "imports/import.h"
#include "ops/command_target.h"
#include "ops/former_keys.h"
#include "ops/kit.h"
#include "ops/put_back.h"
#include "repository/kit_record.h"
#include "repository/store_contents.h"
#include "text/format.h"

namespace ops {
namespace {

constexpr size_t kFindingsShownMax = 3;

void WarnOfStoreProblems(const Context& context, const Backups& backups) {
  Messages& messages = context.messages;
  for (const std::string& warning : backups.catalog().warnings) messages.Warn(warning);
  for (const repository::OpenedStore& store : backups.stores()) {
    if (store.store != nullptr) continue;
    messages.Warn(fmt::format("store {}: {}", store.name, base::Message(store.status)));
  }
  for (const auto& [store, why] : backups.catalog().unreadable) {
    messages.Warn(fmt::format("store {}: {}", store, base::Message(why)));
  }
  // One unknown signing key makes a finding of every chunk of a log.
  const std::vector<ledger::Finding>& findings = backups.catalog().findings;
  const size_t shown = std::min(findings.size(), kFindingsShownMax);
  for (size_t i = 0; i < shown; ++i) messages.Warn(findings[i].Text());
  if (shown < findings.size()) {
    messages.Warn(fmt::format("`{}` lists all {} findings",
                              changes::CommandLine(TargetOf(context), "verify", ""),
                              findings.size()));
  }
  if (!findings.empty() && backups.catalog().untrusted_signer && !context.kit.empty()) {
    messages.Warn(
        fmt::format("backups of a signer that {} lacks are left out, and may be the newest: use "
                    "the newest kit, or add --trusted-signer unless that key was stolen",
                    context.kit));
  } else if (!findings.empty() && backups.catalog().untrusted_signer) {
    messages.Note(
        "if that key is yours and was not stolen, add it to trusted_signers (--trusted-signer); "
        "the recovery kit of that keeper has it");
  }
}

// Whether `keys rotate --stolen` has written the kit, and has not come to this cluster.
bool IsLeftOutOfKit(const Context& context) {
  // It is empty for a kit that was replaced since.
  if (context.config.kit_file.empty()) return false;
  const absl::StatusOr<config::Kit> kit = ReadKit(context.env.files, context.kit);
  if (!kit.ok() || !kit->signing.has_value() || !kit->replaces.starts_with(kStolenMark))
    return false;
  repository::KitFolders folders(Backups::Of(context.env, context.config, context.cluster));
  const auto record = repository::ReadKitRecord(folders, kit->signing->verifying_key());
  return record.ok() && !record->has_value();
}

}  // namespace

absl::StatusOr<Backups> OpenBackups(const Context& context, Purpose purpose) {
  ASSIGN_OR_RETURN(
      Backups backups,
      Backups::Open(context.env, context.config, context.cluster,
                    {.trust_any_signer = context.trust_any_signer,
                     .mark_missing = purpose == Purpose::kInspect || purpose == Purpose::kPrune,
                     .recheck_damage = purpose == Purpose::kRead || purpose == Purpose::kPrune,
                     .thorough = purpose == Purpose::kCopy || purpose == Purpose::kVerify,
                     .cancelled = context.cancelled}));
  if (!context.kit.empty() && backups.catalog().untrusted_signer &&
      backups.inventory().objects.empty()) {
    const char* const advice =
        IsLeftOutOfKit(context)
            ? "the cluster may still have the keys from before a theft; use the earlier kit, and "
              "run `engram-keeper keys rotate --stolen` with that"
            : "it is another cluster's kit, or out of date; use the newest kit of this cluster";
    return Failure(kKey, fmt::format("no backup of `{}` in the stores has a signer of {}: {}",
                                     context.cluster.name, context.kit, advice));
  }
  if (context.cluster.name.ends_with(imports::ImportedName(""))) {
    imports::OrderImportsByTime(&backups.catalog().inventory);
  }
  // This costs requests, so it is done only for `verify` or to explain an empty store.
  if (backups.catalog().logs == 0 || purpose == Purpose::kVerify) FindHiddenLogs(context, &backups);
  if (purpose == Purpose::kInspect || purpose == Purpose::kVerify) {
    for (const auto& [timeline, name] : ForgottenObjects(context, backups)) {
      ledger::AddFinding(
          {.what = fmt::format(
               "this host stored {}, which is gone with the end of its log: the store was "
               "put back from a copy; run `{}`",
               name, ConfiguredCommand(context, "backup"))},
          &backups.catalog());
    }
  }
  if (const auto& undelivered = backups.catalog().undelivered;
      purpose == Purpose::kCopy && !undelivered.empty()) {
    context.messages.Warn(
        fmt::format("backups of other keepers that have not reached these stores are left out: {}, "
                    "such as {}",
                    undelivered.size(), *undelivered.begin()));
  }
  WarnOfStoreProblems(context, backups);
  return backups;
}

void FindHiddenLogs(const Context& context, Backups* backups) {
  for (const ledger::ReadableStore& readable : backups->readable()) {
    const config::Store& store = *context.config.FindStore(readable.name);
    const auto is_this = [&](const auto& unreadable) { return unreadable.first == store.name; };
    if (store.include_deleted || std::ranges::any_of(backups->catalog().unreadable, is_this))
      continue;
    const auto hidden = repository::HiddenLogHeads(context.env, store, context.cluster.name);
    if (!hidden.ok()) {
      context.messages.Warn(fmt::format("store {}: cannot look for deleted backups: {}", store.name,
                                        base::Message(hidden.status())));
      continue;
    }
    for (const std::string& head : *hidden) {
      ledger::AddFinding({ledger::Finding::Kind::kHiddenHead, store.name, head},
                         &backups->catalog());
    }
  }
}

RecordingFetcher::RecordingFetcher(const Context& context, const Backups& backups,
                                   const std::vector<ledger::ReadableStore>& stores)
    : Fetcher(
          context.env.clock, stores, backups.keys().identities,
          [&backups] { return backups.Load(); },
          [&messages = context.messages](const std::string& line) { messages.Warn(line); }),
      messages_(context.messages),
      backups_(backups),
      verify_command_(ConfiguredCommand(context, "verify")) {}

RecordingFetcher::~RecordingFetcher() {
  const absl::Status recorded = backups_.RecordDamage(bad_copies());
  if (recorded.ok()) return;
  messages_.Warn(fmt::format("the damage was not recorded ({}): run `{}`", base::Message(recorded),
                             verify_command_));
}

void TellAgeOfNewestHead(const Context& context, const Backups& backups) {
  std::optional<catalog::Time> newest;
  for (const ledger::StoredLog& log : backups.catalog().stored_logs) {
    for (const auto& [store, copy] : log.copies) {
      if (copy.head.has_value()) newest = std::max(newest, std::optional(copy.head->at));
    }
  }
  if (!newest.has_value()) {
    return context.messages.Warn("no log head can be read, so newer backups may be missing");
  }
  const base::Duration age = context.env.clock.Wall() - *newest;
  context.messages.Note(
      fmt::format("the newest log head was signed at {}, {} {}", text::TimeText(*newest),
                  text::SpanText(std::chrono::abs(age)),
                  age >= base::Duration(0) ? "ago" : "ahead of this machine's clock"));
}

void OpenSegments(const Context& context, Backups* backups, const std::string& name) {
  if (!name.empty() && !name.ends_with(".seg")) return;
  // A whole file name begins with the first revision.
  const std::string file = name.substr(name.rfind('/') + 1);
  uint64_t first = 0;
  const bool known =
      file.size() > 33 && file[33] == '-' && base::ParseHex16(file.substr(0, 16), &first);
  const auto revision = static_cast<int64_t>(first);
  const absl::Status opened = backups->OpenBlocks([&](const catalog::Object& block) {
    return !known || (block.first_revision <= revision && revision <= block.last_revision);
  });
  if (!opened.ok()) context.messages.Warn(std::string(base::Message(opened)));
}

absl::StatusOr<const catalog::Object*> FindObject(const catalog::Inventory& inventory,
                                                  const std::string& name) {
  const catalog::Object* found = nullptr;
  for (const catalog::Object& o : inventory.objects) {
    const bool meant = o.name == name || o.FirstName() == name ||
                       (name.size() >= 8 && o.name.ends_with(name)) ||
                       (o.kind == catalog::Kind::kFull && std::to_string(o.last_revision) == name);
    if (meant && (found == nullptr || found->pruned || !o.pruned)) found = &o;
  }
  if (found != nullptr) return found;
  return Failure(kUsage, fmt::format("{}: no such backup; `list --all` shows their names", name));
}

const catalog::Object* FindBundle(const catalog::Inventory& inventory, const std::string& name) {
  const catalog::Object* found = nullptr;
  for (const catalog::Object& o : inventory.objects) {
    if (o.kind != catalog::Kind::kBundle || !o.Available()) continue;
    const bool meant =
        name.empty() ? found == nullptr || found->last_seen.to <= o.last_seen.to : o.name == name;
    if (meant) found = &o;
  }
  return found;
}

}  // namespace ops
