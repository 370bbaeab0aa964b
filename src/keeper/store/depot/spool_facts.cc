#include "depot/spool_facts.h"

#include <fmt/format.h>

#include <utility>

#include "base/status.h"
#include "ledger/record.h"

namespace depot {
namespace {

// The first release put client keys of any length into an object's facts.
constexpr size_t kFactsBytesMax = size_t{1} << 20;

}  // namespace

absl::StatusOr<std::optional<catalog::Object>> ReadSpoolFacts(base::Files& files,
                                                              const std::string& path,
                                                              const ledger::Place& place) {
  ASSIGN_OR_RETURN(std::string line, base::ReadFile(files, path));
  if (!line.empty() && line.back() == '\n') line.pop_back();
  const std::string begin = fmt::format(R"("name":"{}/{}/)", place.cluster, place.timeline.Name());
  if (const size_t at = line.find(begin); at != std::string::npos)
    line.replace(at + begin.size(), place.writer.size(), place.writer);
  auto object = ledger::DecodeObject(line, place.Folder());
  if (!object.ok()) return std::nullopt;
  if (line.size() > kFactsBytesMax) object->prefix_counts.clear();
  return *std::move(object);
}

}  // namespace depot
