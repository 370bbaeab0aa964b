#include "repository/verdicts.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"
#include "ledger/signed.h"

namespace repository {
namespace {

constexpr std::string_view kRetirementEnding = "-retired.json";
constexpr size_t kCompactUtcBytes = 16;
constexpr size_t kWriterIdBytes = 16;

std::optional<catalog::Time> ParseCompactUtc(std::string_view t) {
  if (t.size() != kCompactUtcBytes) return std::nullopt;
  return base::ParseRfc3339(fmt::format("{}-{}-{}:{}:{}", t.substr(0, 4), t.substr(4, 2),
                                        t.substr(6, 5), t.substr(11, 2), t.substr(13)));
}

// The names of one keeper's objects.
struct NamedVerdicts {
  struct Copy {
    catalog::Time began{0};
    std::string name;
  };
  std::map<catalog::Time, std::vector<Copy>> diaries;  // by beginning; the newest copy last
  std::vector<std::string> retirements;
};

// By writer. What has another form of name is not ours.
std::map<std::string, NamedVerdicts> SortVerdictNames(const std::vector<std::string>& names) {
  std::map<std::string, NamedVerdicts> sorted;
  for (const std::string& name : names) {
    if (name.find('/') != kWriterIdBytes) continue;
    const std::string writer = name.substr(0, kWriterIdBytes);
    const std::string_view file = std::string_view(name).substr(kWriterIdBytes + 1);
    const auto from = ParseCompactUtc(file.substr(0, kCompactUtcBytes));
    if (!from.has_value()) continue;
    if (file.ends_with(kRetirementEnding)) {
      sorted[writer].retirements.push_back(name);
    } else if (const auto began =
                   ParseCompactUtc(file.substr(kCompactUtcBytes + 1, kCompactUtcBytes))) {
      sorted[writer].diaries[*from].push_back({*began, name});
    }
  }
  std::erase_if(sorted, [](const auto& keeper) { return keeper.second.diaries.empty(); });
  return sorted;
}

absl::Status AddVerdictRecord(const Record& record, const ReaderKeys& keys, KeeperRecord* keeper,
                              std::set<std::string>* named) {
  if (record.name.ends_with(kRetirementEnding)) {
    Retirement retirement;
    RETURN_IF_ERROR(ledger::ReadJsonLine(record.line, [&](ledger::Fields& in) {
      retirement = {.at = in.Moment("at"), .last = in.Moment("last")};
    }));
    keeper->retirements.push_back(retirement);
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(Diary diary, DecodeDiary(record.line, keys));
  named->insert(diary.records.begin(), diary.records.end());
  const auto same = std::ranges::find(keeper->diaries, diary.from(), &Diary::from);
  if (same == keeper->diaries.end()) {
    keeper->diaries.push_back(std::move(diary));
  } else if (std::pair(same->to(), same->stopped) < std::pair(diary.to(), diary.stopped)) {
    *same = std::move(diary);
  }
  return absl::OkStatus();
}

// `wants` says which of a keeper's diaries, given by their beginnings.
KeeperRecords ReadDiaries(const RecordSource& source,
                          absl::FunctionRef<bool(const NamedVerdicts&, catalog::Time)> wants) {
  std::map<std::string, NamedVerdicts> named;
  const auto choose = [&](const std::vector<std::string>& names) {
    named = SortVerdictNames(names);
    std::vector<std::string> chosen;
    for (const auto& [writer, own] : named) {
      chosen.insert(chosen.end(), own.retirements.begin(), own.retirements.end());
      for (const auto& [from, copies] : own.diaries) {
        if (!wants(own, from)) continue;
        chosen.push_back(copies.back().name);
        // The newest may be damaged, or come from a state directory that was put back.
        if (copies.size() > 1) chosen.push_back(copies[copies.size() - 2].name);
      }
    }
    return chosen;
  };
  const Records records = ReadRecords(source, ledger::kVerdictsFolderEnding, kVerdictsKind, choose);

  KeeperRecords out{.unlisted = records.unlisted};
  std::map<std::string, KeeperRecord> keepers;
  for (const Record& record : records.read) {
    const absl::Status added = AddVerdictRecord(
        record, source.keys, &keepers[record.name.substr(0, kWriterIdBytes)], &out.records);
    if (!added.ok()) out.failures.push_back(base::Annotate(added, record.where));
  }
  for (const auto& [name, why] : records.unread) {
    out.failures.push_back(why);
    if (!absl::IsPermissionDenied(why)) keepers.try_emplace(name.substr(0, kWriterIdBytes));
  }
  for (auto& [writer, keeper] : keepers) {
    const auto& diaries = named.at(writer).diaries;
    keeper.writer = writer;
    keeper.first_named = diaries.begin()->first;
    keeper.last_named = diaries.rbegin()->second.back().began;
    std::ranges::sort(keeper.diaries, {}, &Diary::from);
    out.keepers.push_back(std::move(keeper));
  }
  return out;
}

// Whether no later diary began by `time`.
bool IsLastDiaryBy(const NamedVerdicts& own, catalog::Time from, catalog::Time time) {
  const auto next = own.diaries.upper_bound(from);
  return next == own.diaries.end() || next->first > time;
}

}  // namespace

absl::StatusOr<nlohmann::json> EncodeDiary(const Diary& diary, const vault::SealOptions& seal,
                                           base::Random& random) {
  nlohmann::json out = {{"writer", diary.writer}, {"host", diary.host}};
  if (!diary.timeline.empty()) out["timeline"] = diary.timeline;
  if (!diary.members.empty()) out["members"] = diary.members;
  if (diary.rpo.has_value()) out["rpo_ms"] = MillisecondsOf(*diary.rpo);
  if (diary.stopped) out["stopped"] = true;
  if (!diary.records.empty()) out["records"] = diary.records;
  for (const FailedDrill& drill : diary.failed_drills) {
    out["failed_drills"].push_back(
        {{"began", base::Rfc3339(drill.began, 3)}, {"took_ms", MillisecondsOf(drill.took)}});
  }
  std::string texts;  // a line for each cause
  for (const VerdictSpan& span : diary.spans) {
    nlohmann::json one = {{"from", base::Rfc3339(span.from, 3)}, {"to", base::Rfc3339(span.to, 3)}};
    if (span.worst_rpo.has_value()) one["worst_rpo_ms"] = MillisecondsOf(*span.worst_rpo);
    for (const Cause& cause : span.causes) {
      one["risks"].push_back(catalog::NameOf(cause.kind));
      std::string text = cause.text;
      std::ranges::replace(text, '\n', ' ');
      texts += text + "\n";
    }
    out["spans"].push_back(std::move(one));
  }
  if (!texts.empty()) {
    ASSIGN_OR_RETURN(const std::string sealed, SealText(texts, seal, random));
    out.update({{"texts", sealed}, {"encrypted", !seal.recipients.empty()}});
  }
  return absl::StatusOr<nlohmann::json>(absl::in_place, std::move(out));
}

absl::StatusOr<Diary> DecodeDiary(std::string_view line, const ReaderKeys& keys) {
  Diary diary;
  std::string sealed;
  bool encrypted = true;
  RETURN_IF_ERROR(ledger::ReadJsonLine(line, [&](ledger::Fields& in) {
    diary.writer = fmt::format("{:016x}", in.Id("writer"));
    diary.host = in.Text("host");
    diary.timeline = in.Text("timeline", false);
    diary.members = in.SetOfTexts("members", false);
    diary.rpo = ReadMilliseconds(in, "rpo_ms");
    diary.stopped = in.Flag("stopped", false);
    diary.records = in.SetOfTexts("records", false);
    in.Objects("failed_drills", [&](ledger::Fields& drill) {
      diary.failed_drills.push_back(
          {drill.Moment("began"), ReadMilliseconds(drill, "took_ms").value_or(base::Duration(0))});
    });
    in.Objects("spans", [&](ledger::Fields& one) {
      VerdictSpan span{.from = one.Moment("from"),
                       .to = one.Moment("to"),
                       .worst_rpo = ReadMilliseconds(one, "worst_rpo_ms")};
      for (const std::string& name : one.Texts("risks", false))
        span.causes.push_back({.kind = catalog::RiskKindNamed(name)});
      if (span.to < span.from || (!diary.spans.empty() && span.from < diary.to()))
        one.Fault("its times are out of order");
      diary.spans.push_back(std::move(span));
    });
    if (diary.spans.empty()) in.Fault("`spans` is empty");
    sealed = in.Text("texts", false);
    encrypted = in.Flag("encrypted", !sealed.empty());
  }));
  // A verdict counts without its texts, so a reader needs no identity.
  const std::string texts = sealed.empty() ? "" : OpenText(sealed, encrypted, keys).value_or("");
  std::string_view rest = texts;
  for (VerdictSpan& span : diary.spans) {
    for (Cause& cause : span.causes)
      cause.text = ledger::TakeLine(&rest).value_or(catalog::TitleOf(cause.kind));
  }
  return diary;
}

std::string DiaryCopyName(const Diary& diary) {
  return fmt::format("{}/{}-{}.json", diary.writer, base::CompactUtc(diary.from()),
                     base::CompactUtc(diary.to()));
}

absl::Status RecordRetirement(const Repository& backups, const std::string& writer,
                              catalog::Time last) {
  const catalog::Time now = backups.env().clock.Wall();
  // Dated so that it never expires before the keeper's last diary.
  const std::string name =
      fmt::format("{}/{}-{:08x}{}", writer, base::CompactUtc(std::max(now, last)),
                  backups.env().random.Next() & 0xffffffff, kRetirementEnding);
  return PutRecord(backups, ledger::kVerdictsFolderEnding, kVerdictsKind, name,
                   {{"at", base::Rfc3339(now, 3)}, {"last", base::Rfc3339(last, 3)}});
}

KeeperRecords ReadLastVerdicts(const RecordSource& source, catalog::Time now) {
  // After a clock was set back, the diary in use is not the last one by name. But its copy is new.
  const catalog::Time recent = now - kDiaryCopyLastsMax - std::chrono::hours(1);
  return ReadDiaries(source, [&](const NamedVerdicts& own, catalog::Time from) {
    return own.diaries.at(from).back().began >= recent ||
           IsLastDiaryBy(own, from, catalog::Time::max());
  });
}

KeeperRecords ReadVerdicts(const RecordSource& source, catalog::Time since, catalog::Time until) {
  return ReadDiaries(source, [&](const NamedVerdicts& own, catalog::Time from) {
    // A daemon that was down names the records of the period only afterwards.
    if (from > until) return own.diaries.upper_bound(until)->first == from;
    return from + kDiaryLastsMax >= since || IsLastDiaryBy(own, from, since);
  });
}

}  // namespace repository
