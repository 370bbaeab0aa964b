#include "agent/row_file.h"

#include <string>
#include <utility>
#include <variant>

#include "base/log.h"
#include "base/status.h"
#include "bolt/db.h"
#include "maintenance/scratch.h"
#include "restore/build.h"

namespace agent {
namespace {

constexpr std::string_view kKnownRowsName = "known-rows";

void WarnOfRowFile(const Context& context, const absl::Status& status) {
  if (status.ok() || absl::IsNotFound(status)) return;
  LOG_WARN("the next snapshot may not be compared across a compaction",
           {"cluster", context.cluster.name}, {"file", context.PathOf(kKnownRowsName)},
           {"error", status});
}

absl::StatusOr<std::string> EncodeStoredRows(const Context& context,
                                             const catalog::Timeline& timeline,
                                             const capture::KnownState& state) {
  const repository::Environment& env = context.env;
  ASSIGN_OR_RETURN(
      const auto stored,
      context.backups.Read({.stores_alone = true, .cancelled = &context.scheduler.stopping()}));
  ASSIGN_OR_RETURN(catalog::Found found, stored.FindPoint(state.revision, timeline));
  auto* const point = std::get_if<catalog::RestorePoint>(&found);
  if (point == nullptr) return absl::NotFoundError("it is in a gap");
  if (!point->base->recipients.empty() && stored.keys().identities.empty())
    return absl::NotFoundError("this keeper has no identity");
  point->expected.state = state.digest;

  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, context.config.state_dir));
  const std::string path = base::JoinPath(folder->path(), "db");
  repository::Fetcher fetcher = stored.NewFetcher();
  RETURN_IF_ERROR(restore::BuildDb(env.files, env.clock, fetcher,
                                   restore::MaterialsOf(stored.inventory(), *point), path, {})
                      .status());
  ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(env.files, path, {.read_only = true}, env.clock));
  return capture::KnownRows::Encode({timeline, state.revision, state.member_id}, *db->BeginRead());
}

}  // namespace

void SaveKnownRows(const Context& context, std::string_view encoded) {
  WarnOfRowFile(context, base::WriteFileAtomically(context.env.files,
                                                   context.PathOf(kKnownRowsName), encoded, 0600));
}

std::optional<capture::KnownRows> LoadKnownRows(const Context& context,
                                                const catalog::Timeline& timeline) {
  const absl::StatusOr<std::string> bytes =
      base::ReadFile(context.env.files, context.PathOf(kKnownRowsName));
  absl::StatusOr<capture::KnownRows> known =
      bytes.ok() ? capture::KnownRows::Decode(*bytes) : bytes.status();
  WarnOfRowFile(context, known.status());
  if (!known.ok() || known->origin().timeline != timeline) return std::nullopt;
  return *std::move(known);
}

void ForgetKnownRows(const Context& context) {
  WarnOfRowFile(context, context.env.files.Remove(context.PathOf(kKnownRowsName)));
}

std::optional<capture::KnownRows> RestoreKnownRows(const Context& context,
                                                   const catalog::Timeline& timeline,
                                                   const capture::KnownState& state) {
  const absl::StatusOr<std::string> bytes = EncodeStoredRows(context, timeline, state);
  absl::StatusOr<capture::KnownRows> known =
      bytes.ok() ? capture::KnownRows::Decode(*bytes) : bytes.status();
  if (known.ok()) return *std::move(known);
  LOG_WARN("the snapshot is not compared with the last revision before a gap",
           {"cluster", context.cluster.name}, {"revision", state.revision},
           {"why", known.status()});
  return std::nullopt;
}

}  // namespace agent
