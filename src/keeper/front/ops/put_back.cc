#include "ops/put_back.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <string_view>
#include <variant>

#include "base/status.h"
#include "ledger/names.h"
#include "ledger/record.h"
#include "ledger/sidecars.h"
#include "ledger/signed.h"
#include "repository/notes.h"

namespace ops {
namespace {

constexpr uint64_t kLogTailBytes = uint64_t{256} << 10;
constexpr base::Duration kForgottenTimeout = std::chrono::minutes(1);

// Of the records in the state directory that follow those in the stores.
absl::StatusOr<std::optional<std::string>> LastUnshippedObject(const Context& context,
                                                               const ledger::StoredLog& log) {
  const auto file = context.env.files.Open(
      ledger::LocalLogPath(repository::LogsDir(context.config), log.place), {});
  if (absl::IsNotFound(file.status())) return std::nullopt;  // another host's
  RETURN_IF_ERROR(file.status());
  ASSIGN_OR_RETURN(const uint64_t size, (*file)->Size());
  const uint64_t bytes = std::min(size, kLogTailBytes);
  ASSIGN_OR_RETURN(const std::string tail, ledger::ReadFileRange(**file, size - bytes, bytes));

  std::optional<std::string> last;
  std::string_view left = tail;
  while (const std::optional<std::string_view> line = ledger::TakeLine(&left)) {
    // The first line may be part of one.
    const absl::StatusOr<ledger::Record> record = ledger::DecodeLine(*line, log.place.Folder());
    if (!record.ok() || record->seq <= log.end.seq) continue;
    if (const auto* stored = std::get_if<ledger::Stored>(&record->fact)) last = stored->object.name;
  }
  return last;
}

}  // namespace

std::map<catalog::Timeline, std::string> ForgottenObjects(const Context& context,
                                                          const Backups& backups) {
  std::map<catalog::Timeline, std::string> forgotten;
  if (backups.readable().size() < backups.stores().size()) return forgotten;
  for (const ledger::StoredLog& log : backups.catalog().stored_logs) {
    const auto last = LastUnshippedObject(context, log);
    if (!last.ok()) {
      context.messages.Warn(fmt::format("cannot check whether a store was put back from a copy: {}",
                                        base::Message(last.status())));
      break;
    }
    const std::optional<std::string>& name = *last;
    if (!name.has_value() || FindObject(backups.inventory(), *name).ok()) continue;
    // A daemon may have stored it since the catalog was read.
    const auto lacks = [&](const ledger::ReadableStore& store) {
      const auto deadline = stores::Deadline::In(context.env.clock, kForgottenTimeout);
      return absl::IsNotFound(store.store->Stat(*name, deadline).status());
    };
    if (std::ranges::all_of(backups.readable(), lacks)) forgotten[log.place.timeline] = *name;
  }
  return forgotten;
}

}  // namespace ops
