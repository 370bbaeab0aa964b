#include "agent/row_file.h"

#include <string>
#include <utility>

#include "base/log.h"

namespace agent {
namespace {

constexpr std::string_view kKnownRowsName = "known-rows";

void WarnOfRowFile(const Context& context, const absl::Status& status) {
  if (status.ok() || absl::IsNotFound(status)) return;
  LOG_WARN("the next snapshot may not be compared across a compaction",
           {"cluster", context.cluster.name}, {"file", context.PathOf(kKnownRowsName)},
           {"error", status});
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

}  // namespace agent
