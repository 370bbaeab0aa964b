// `top`: which prefixes fill the database, and which are written most.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/base64.h"
#include "base/status.h"
#include "commands.h"
#include "print.h"
#include "proto/rpc.pb.h"
#include "session.h"
#include "text.h"
#include "top_source.h"

namespace engramctl {
namespace {

constexpr FlagSpec kTopFlags[] = {
    {.name = "file", .help = "read this snapshot or db file instead of a running member"},
    {.name = "depth",
     .type = FlagType::kUint,
     .default_value = "2",
     .help = "path segments after the prefix that make a row"},
    {.name = "separator", .default_value = "/", .help = "what separates path segments"},
    {.name = "sort-by",
     .default_value = "size",
     .help = "size (bytes and history), keys, bytes, history, writes or rate"},
    {.name = "limit",
     .type = FlagType::kUint,
     .default_value = "20",
     .help = "rows to print, 0 for all; the rest is summed up"},
    {.name = "sample",
     .type = FlagType::kDuration,
     .default_value = "5s",
     .help = "how long to measure the write rate of a running member, 0 to skip it"}};

constexpr base::Duration kTopSampleMax = std::chrono::hours(1);

struct TopRow {
  std::string prefix;
  snapshot::Usage usage = {};
  WriteRate rate = {};
};

struct TopOrder {
  std::string_view name;
  double (*weight)(const TopRow&);
};

constexpr TopOrder kTopOrders[] = {
    {"size",
     [](const TopRow& r) { return static_cast<double>(r.usage.bytes + r.usage.history_bytes); }},
    {"keys", [](const TopRow& r) { return static_cast<double>(r.usage.keys); }},
    {"bytes", [](const TopRow& r) { return static_cast<double>(r.usage.bytes); }},
    {"history", [](const TopRow& r) { return static_cast<double>(r.usage.history_bytes); }},
    {"writes", [](const TopRow& r) { return static_cast<double>(r.usage.writes); }},
    {"rate", [](const TopRow& r) { return r.rate.writes_per_second; }}};

struct TopRequest {
  std::optional<std::string> file;
  snapshot::Grouping grouping;
  const TopOrder* order = nullptr;
  size_t limit = 0;
  base::Duration sample{};    // 0: no rates
  bool any_grouping = false;  // none was asked for, so the member's own will do
};

struct TopResult {
  snapshot::UsageReport report;  // without its groups
  bool has_rates = false;
  bool counted = false;  // by the member, without a snapshot
  bool folded = false;
  std::vector<TopRow> rows;
  size_t other_count = 0;  // rows beyond the limit
  TopRow other;
  TopRow total;
};

absl::StatusOr<TopRequest> ParseTop(const Invocation& invocation) {
  const FlagSet& flags = *invocation.flags;
  const auto bad = [](const std::string& text) { return absl::InvalidArgumentError(text); };
  if (invocation.words.size() > 1) return bad("top expects at most one argument [prefix]");
  TopRequest request{.grouping = {.prefix = invocation.words.empty() ? "" : invocation.words[0],
                                  .depth = flags.Uint("depth"),
                                  .separator = flags.String("separator")},
                     .limit = flags.Uint("limit"),
                     .sample = flags.Duration("sample")};
  request.any_grouping =
      invocation.words.empty() && !flags.Changed("depth") && !flags.Changed("separator");
  if (request.grouping.depth == 0) return bad("--depth must be at least 1");
  if (request.grouping.separator.empty()) return bad("--separator must not be empty");
  if (request.sample < base::Duration{} || request.sample > kTopSampleMax)
    return bad("--sample must be between 0 and 1h");
  if (flags.Changed("file")) {
    if (flags.Changed("sample")) return bad("--sample needs a running member, not --file");
    request.file = flags.String("file");
    request.sample = {};
  }

  const std::string order = ToLower(flags.String("sort-by"));
  for (const TopOrder& known : kTopOrders) {
    if (known.name == order) request.order = &known;
  }
  if (request.order == nullptr) {
    return bad(fmt::format("invalid --sort-by {}: use size, keys, bytes, history, writes or rate",
                           Quote(order)));
  }
  if (order == "rate" && request.sample == base::Duration{})
    return bad("--sort-by=rate needs a running member and a --sample above 0");
  return request;
}

TopRow SumOfRows(std::span<const TopRow> rows) {
  TopRow sum;
  for (const TopRow& row : rows) {
    sum.usage += row.usage;
    sum.rate.writes_per_second += row.rate.writes_per_second;
    sum.rate.bytes_per_second += row.rate.bytes_per_second;
  }
  return sum;
}

TopResult RankGroups(const TopRequest& request, snapshot::UsageReport report,
                     const WriteRates& rates) {
  auto groups = std::exchange(report.groups, {});
  for (const auto& [prefix, rate] : rates) groups.try_emplace(prefix);  // new since the snapshot
  TopResult result{.report = std::move(report), .has_rates = request.sample > base::Duration{}};
  std::vector<TopRow>& rows = result.rows;
  for (const auto& [prefix, usage] : groups) {
    const auto rate = rates.find(prefix);
    rows.push_back({prefix, usage, rate == rates.end() ? WriteRate{} : rate->second});
  }
  const auto weight = request.order->weight;
  std::stable_sort(rows.begin(), rows.end(),
                   [weight](const TopRow& a, const TopRow& b) { return weight(a) > weight(b); });

  result.total = SumOfRows(rows);
  if (request.limit > 0 && rows.size() > request.limit) {
    result.other_count = rows.size() - request.limit;
    result.other = SumOfRows(std::span(rows).subspan(request.limit));
    rows.resize(request.limit);
  }
  return result;
}

// /var/tmp before /tmp, which is often in memory.
std::string TopTempDir() {
  if (const char* set = std::getenv("TMPDIR"); set != nullptr && *set != '\0') return set;
  return ::access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
}

absl::StatusOr<TopResult> MeasureTop(const TopRequest& request, const Session& session) {
  if (request.file) {
    ASSIGN_OR_RETURN(auto report, UsageOfFile(*request.file, request.grouping));
    return RankGroups(request, std::move(report), {});
  }
  // The download has no time limit of its own, so find out first whether there is a member.
  const auto status =
      session.client->Call(client::kStatus, pb::StatusRequest(), session.call_options());
  if (!status.ok()) return absl::UnavailableError(client::ErrorText(status.status()));
  if (request.any_grouping) {
    ASSIGN_OR_RETURN(auto counted,
                     UsageOfCounters(*session.client, session.call_options(), request.sample));
    if (counted.has_value()) {
      TopResult result = RankGroups(request, std::move(counted->report), counted->rates);
      result.counted = true;
      result.folded = counted->folded;
      return result;
    }
  }
  const base::Duration timeout =
      session.command_timeout_given ? session.command_timeout : base::Duration{};
  ASSIGN_OR_RETURN(auto report,
                   UsageOfMember(*session.client, request.grouping, TopTempDir(), timeout));
  if (request.sample == base::Duration{}) return RankGroups(request, std::move(report), {});
  const auto rates = SampleWrites(*session.client, request.grouping, request.sample);
  RETURN_IF_ERROR(
      base::Annotate(rates.status(), "cannot measure the write rate (--sample=0 skips it)"));
  return RankGroups(request, std::move(report), *rates);
}

// Printable ASCII as it is, and \xNN for any other byte, a blank or a backslash: a key can neither
// control a terminal nor pass for another key or for the summary rows.
std::string EscapePrefix(std::string_view prefix) {
  std::string out;
  for (const char c : prefix) {
    const bool plain = c > ' ' && c <= '~' && c != '\\';
    out += plain ? std::string(1, c) : HexEscape({&c, 1});
  }
  return out;
}

std::string TopRowJson(const TopRow& row, bool has_rates) {
  const auto rate = [has_rates](double value) {
    return has_rates ? fmt::format("{:.3f}", value) : "null";
  };
  return fmt::format(R"("keys":{},"bytes":{},"history_versions":{},"history_bytes":{},"writes":{},)"
                     R"("writes_per_second":{},"write_bytes_per_second":{})",
                     row.usage.keys, row.usage.bytes, row.usage.history_versions,
                     row.usage.history_bytes, row.usage.writes, rate(row.rate.writes_per_second),
                     rate(row.rate.bytes_per_second));
}

std::string TopJson(const TopResult& result) {
  std::vector<std::string> rows;
  rows.reserve(result.rows.size());
  for (const TopRow& row : result.rows) {
    rows.push_back(fmt::format(R"({{"prefix":{},"prefix_base64":"{}",{}}})",
                               JsonString(EscapePrefix(row.prefix)), base::EncodeBase64(row.prefix),
                               TopRowJson(row, result.has_rates)));
  }
  return fmt::format(R"({{"revision":{},"compact_revision":{},"db_bytes":{},"prefixes":[{}],)"
                     R"("other":{{"prefixes":{},{}}},"total":{{{}}},)"
                     R"("source":"{}","folded":{}}})"
                     "\n",
                     result.report.revision, result.report.compact_revision, result.report.db_bytes,
                     Join(rows, ","), result.other_count,
                     TopRowJson(result.other, result.has_rates),
                     TopRowJson(result.total, result.has_rates),
                     result.counted ? "counters" : "snapshot", result.folded);
}

std::vector<std::string> TopCells(const TopRow& row, std::string name, bool has_rates) {
  std::vector<std::string> cells = {std::to_string(row.usage.keys), HumanSize(row.usage.bytes),
                                    std::to_string(row.usage.history_versions),
                                    HumanSize(row.usage.history_bytes),
                                    std::to_string(row.usage.writes)};
  if (has_rates) {
    cells.push_back(fmt::format("{:.1f}", row.rate.writes_per_second));
    cells.push_back(HumanSize(static_cast<uint64_t>(row.rate.bytes_per_second)));
  }
  cells.push_back(std::move(name));
  return cells;
}

// Numbers are right-aligned; the prefix comes last, so that a long one moves no column.
std::string TopColumns(const std::vector<std::vector<std::string>>& lines) {
  std::vector<size_t> widths(lines.front().size() - 1);
  for (const auto& cells : lines) {
    for (size_t i = 0; i < widths.size(); ++i) widths[i] = std::max(widths[i], cells[i].size());
  }
  std::string out;
  for (const auto& cells : lines) {
    for (size_t i = 0; i < widths.size(); ++i) out += fmt::format("{:>{}}  ", cells[i], widths[i]);
    out += cells.back() + "\n";
  }
  return out;
}

std::string TopText(const TopResult& result, Format format) {
  std::vector<std::string> header = {"KEYS", "BYTES", "OLD VERSIONS", "HISTORY", "WRITES"};
  if (result.has_rates) header.insert(header.end(), {"WRITES/S", "BYTES/S"});
  header.emplace_back("PREFIX");
  std::vector<std::vector<std::string>> lines;
  lines.reserve(result.rows.size() + 3);
  for (const TopRow& row : result.rows)
    lines.push_back(TopCells(row, row.prefix.empty() ? "(no prefix)" : EscapePrefix(row.prefix),
                             result.has_rates));
  if (result.other_count > 0) {
    lines.push_back(
        TopCells(result.other, fmt::format("({} more)", result.other_count), result.has_rates));
  }
  lines.push_back(TopCells(result.total, "(in total)", result.has_rates));

  const snapshot::UsageReport& report = result.report;
  const std::string summary = fmt::format(
      "revision {}, {}, db size {}{}\n", report.revision,
      report.compact_revision > 0 ? fmt::format("compacted at {}", report.compact_revision)
                                  : "never compacted",
      HumanSize(report.db_bytes),
      result.folded ? "; small prefixes count in their parents (--depth=2 lists all)" : "");
  if (format == Format::kTable) return summary + Table(header, lines);
  lines.insert(lines.begin(), std::move(header));
  return summary + TopColumns(lines);
}

int RunTop(const Invocation& invocation) {
  const auto request = ParseTop(invocation);
  if (!request.ok()) return Fail(kExitBadArguments, base::Message(request.status()));
  constexpr unsigned kTopFormats = static_cast<unsigned>(Format::kSimple) |
                                   static_cast<unsigned>(Format::kJson) |
                                   static_cast<unsigned>(Format::kTable);
  Session session;
  if (const int code = LoadSession(invocation, kTopFormats, &session); code != 0) return code;
  if (const int code = request->file ? 0 : Connect(&session); code != 0) return code;
  const auto result = MeasureTop(*request, session);
  if (!result.ok()) return Fail(kExitError, base::Message(result.status()));
  Emit(session.json() ? TopJson(*result) : TopText(*result, session.format));
  return kExitOk;
}

}  // namespace

Command TopCommand() {
  return {
      .name = "top",
      .usage = "[options] [prefix]",
      .summary = "Show keys, bytes, history and write rate by prefix",
      .group = kMaintenanceGroup,
      .details =
          "Show keys, bytes, history and write rate by prefix.\n\n"
          "A running member needs the root role. One with autopilot reports its counters,\n"
          "unless a prefix, --depth or --separator is given. Otherwise it is measured on a\n"
          "snapshot, which needs space in TMPDIR (default /var/tmp). HISTORY is what a compaction\n"
          "would remove; WRITES counts puts and deletes since the last compaction.",
      .flags = kTopFlags,
      .run = RunTop};
}

}  // namespace engramctl
