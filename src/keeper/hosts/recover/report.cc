#include "recover/report.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>

#include "base/time_text.h"
#include "text/escape.h"
#include "text/format.h"

namespace recover {
namespace {

double InSeconds(base::Duration span) { return std::chrono::duration<double>(span).count(); }

nlohmann::json PhasesJson(const std::vector<drill::Phase>& phases) {
  nlohmann::json out = nlohmann::json::array();
  for (const drill::Phase& phase : phases) {
    out.push_back({{"name", phase.name},
                   {"seconds", InSeconds(phase.took)},
                   {"passed", phase.passed},
                   {"text", text::Escape(phase.text)}});
  }
  return out;
}

enum class LossKind { kNone, kNoneKnown, kPossible };
constexpr const char* kLossKindNames[] = {"none", "none_known", "possible"};

LossKind LossKindOf(const Journal& journal) {
  if (!journal.set_aside.empty() || journal.revisions_lost != 0) return LossKind::kPossible;
  if (journal.revision == 0 || journal.loss_exact) return LossKind::kNone;
  return journal.action == Action::kRestore && !journal.data_unused ? LossKind::kNoneKnown
                                                                    : LossKind::kPossible;
}

}  // namespace

bool Report::Passed() const { return std::ranges::all_of(checks, &drill::Phase::passed); }

std::optional<base::Duration> Report::Rpo() const {
  if (journal.revision == 0) return std::nullopt;
  if (journal.loss_exact && journal.revisions_lost == 0) return base::Duration(0);
  // A cluster that is rolled back takes writes until it is stopped.
  const catalog::Time until = journal.action == Action::kRollBack ? journal.written : journal.began;
  return std::max(base::Duration(0), until - journal.seen);
}

nlohmann::json ReportJson(const Report& report) {
  const Journal& journal = report.journal;
  nlohmann::json out = {
      {"cluster", report.cluster},
      {"action", journal.action == Action::kNothing ? "check" : ActionName(journal.action)},
      {"token", journal.token},
      {"by", text::Escape(report.by)},
      {"began", base::Rfc3339(journal.began)},
      {"passed", report.Passed()},
      {"rto_seconds", InSeconds(report.rto)},
      {"kubelet_seconds", InSeconds(report.waited_for_services)},
      {"members", MembersJson(report.members)},
      {"steps", PhasesJson(report.steps)},
      {"checks", PhasesJson(report.checks)}};
  if (!LossText(journal).empty()) out["lost"] = text::Escape(LossText(journal));
  if (journal.action != Action::kNothing) {
    out.update({{"revisions_lost", journal.revisions_lost},
                {"loss_exact", journal.loss_exact},
                {"loss", kLossKindNames[static_cast<size_t>(LossKindOf(journal))]}});
  }
  if (const auto rpo = report.Rpo()) {
    out.update({{"revision", journal.revision},
                {"source", text::Escape(journal.source)},
                {"rpo_seconds", InSeconds(*rpo)}});
  }
  return out;
}

std::string ReportText(const Report& report, const std::string& recover_command) {
  const Journal& journal = report.journal;
  std::string out;
  if (std::ranges::none_of(report.members,
                           [](const Member& one) { return one.setup.api_server.has_value(); })) {
    out =
        fmt::format("Kubernetes is not checked, since no API server was found on these hosts.{}\n",
                    report.Rpo() ? " Restart any that runs elsewhere." : "");
  }
  if (journal.action == Action::kNothing)
    return report.Passed() ? out + "Every check passed.\n" : "";
  if (std::ranges::all_of(report.members,
                          [](const Member& one) { return one.setup.keeper == Service::kUnknown; }))
    out += "Backups are not checked, since no keeper runs on these hosts.\n";
  // In a larger cluster, a node that joined by hand may have taken a vacant seat.
  if (journal.seats.size() < 3) {
    for (const Seat& seat : journal.vacant) {
      out += fmt::format("{0} is still left out: `{1} --host {0}=NEW-HOST` brings it back.\n",
                         text::Escape(seat.name), text::Escape(recover_command));
    }
  }
  const auto rpo = report.Rpo();
  if (rpo && journal.action == Action::kRestore && LossKindOf(journal) != LossKind::kPossible) {
    // The time since the last word of a keeper is mostly the outage, in which nothing was written.
    out +=
        fmt::format("Restored revision {} of {}. ", journal.revision, text::Escape(journal.source));
    out += journal.loss_exact ? "Nothing was lost.\n"
                              : fmt::format(
                                    "No write is known to be lost: that is every revision that a "
                                    "keeper saw, last at {}.\n",
                                    text::TimeText(journal.seen));
  } else if (rpo) {
    const bool dated_later = journal.seen > journal.written;
    out += fmt::format("Restored revision {} of {}. Lost: {}.\nRPO {}. ", journal.revision,
                       text::Escape(journal.source), text::Escape(LossText(journal)),
                       dated_later ? "unknown, since this machine's clock is behind the keeper's"
                                   : "at most " + text::SpanText(*rpo));
  } else if (!journal.set_aside.empty()) {
    out += fmt::format("Lost: {}.\n", text::Escape(LossText(journal)));
  } else {
    out += "Nothing was lost. ";
  }
  if (!report.Passed()) return out + "The members are in place, but a check failed.\n";
  return out +
         fmt::format("RTO {}, of which {} waiting for members and API servers to stop and start.\n",
                     text::SpanText(report.rto), text::SpanText(report.waited_for_services));
}

std::string ReportName(const Report& report) {
  return fmt::format("{}-{}.json", base::CompactUtc(report.journal.began), report.journal.token);
}

}  // namespace recover
