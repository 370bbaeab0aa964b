// verify: are the logs whole, and do the stores hold what they state?
#include "maintenance/verify.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/status.h"
#include "commands.h"
#include "repository/heal.h"
#include "repository/notes.h"
#include "source.h"

namespace keeper {
namespace {

constexpr FlagSpec kVerifyFlags[] = {
    {.name = "percent",
     .type = FlagType::kInt,
     .default_value = "0",
     .help = "how many of 100 objects are read back"},
    {.name = "all", .type = FlagType::kBool, .help = "read back every object"},
    {.name = "deep", .type = FlagType::kBool, .help = "decrypt and unpack what is read back"},
    {.name = "acknowledge",
     .type = FlagType::kBool,
     .help = "repair the logs and accept what is lost for good, so that deletion resumes"},
    kTrustAnySigner,
};

// Files that root wrote beside a daemon of another user would be unreadable to that daemon.
bool MayRecord(const Session& session) {
  struct stat info {};
  return !session.config.signing_key_file.empty() &&
         (::stat(session.config.state_dir.c_str(), &info) != 0 || info.st_uid == ::geteuid());
}

void RecordDamage(const Session& session, const Known& known,
                  const maintenance::VerifyResult& result) {
  if (result.facts.empty()) return;
  const absl::Status noted =
      MayRecord(session)
          ? repository::NoteAllFacts(session.env, session.config, *session.cluster, known.readable,
                                     result.facts)
          : absl::PermissionDeniedError("that takes the signing key and the daemon's user");
  if (!noted.ok()) Warn(fmt::format("the result is not recorded: {}", base::Message(noted)));
}

// What an acknowledgement of a bad copy refers to.
std::string LossText(const repository::BadCopy& copy) {
  return fmt::format("store {}: {} is lost", copy.store, copy.name);
}

// The findings, and the bad copies that `copy` cannot repair.
std::vector<std::string> Irreparable(const Known& known, const maintenance::VerifyResult& result) {
  std::map<std::string, std::set<std::string>> bad_in;
  for (const repository::BadCopy& copy : result.bad) {
    if (repository::IsDamage(copy.why)) bad_in[copy.name].insert(copy.store);
  }
  std::vector<std::string> lost = known.catalog.findings;
  for (const catalog::Object& object : known.catalog.inventory.objects) {
    const auto bad = bad_in.find(object.name);
    if (bad == bad_in.end() || !std::includes(bad->second.begin(), bad->second.end(),
                                              object.stores.begin(), object.stores.end())) {
      continue;
    }
    for (const std::string& store : bad->second) {
      std::string text = LossText({.name = object.name, .store = store});
      if (!ledger::IsAcknowledged(known.catalog, text)) lost.push_back(std::move(text));
    }
  }
  return lost;
}

// The loader has done this for its own findings; those of FindHiddenLogs come later.
void SetAsideAcknowledged(ledger::Catalog* catalog) {
  std::erase_if(catalog->findings, [&](const std::string& finding) {
    if (!ledger::IsAcknowledged(*catalog, finding)) return false;
    catalog->acknowledged.push_back(finding);
    return true;
  });
}

absl::Status ReloadFindings(const Session& session, Known* known) {
  ASSIGN_OR_RETURN(known->catalog, LoadAgain(session, *known));
  FindHiddenLogs(session, known);
  SetAsideAcknowledged(&known->catalog);
  return absl::OkStatus();
}

absl::Status RepairLogsOf(const Session& session, Known* known) {
  if (known->catalog.findings.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const ledger::LogRepair repair,
      repository::RepairLogs(session.env, session.config, known->readable, known->catalog));
  for (const ledger::LogRepair::Failure& failure : repair.failed) {
    Warn(fmt::format("{} in store {} is not repaired: {}", failure.name, failure.store,
                     base::Message(failure.why)));
  }
  return ReloadFindings(session, known);
}

absl::Status Acknowledge(const Session& session, const maintenance::VerifyResult& result,
                         Known* known) {
  const std::vector<catalog::Timeline>& timelines = known->catalog.inventory.timelines;
  std::vector<ledger::Fact> facts;
  for (const std::string& text : Irreparable(*known, result)) {
    facts.push_back(ledger::Acknowledgement(session.cluster->name, text));
  }
  if (facts.empty()) return absl::OkStatus();
  if (timelines.empty()) {
    return absl::DataLossError("no log can be read, so nothing is acknowledged: take a backup");
  }
  RETURN_IF_ERROR(repository::NoteFacts(session.env, session.config, *session.cluster,
                                        known->readable, timelines.back(), facts));
  return ReloadFindings(session, known);
}

// Takes the stores that cannot be read out of `known->readable`; returns why, by store.
std::map<std::string, std::string> TakeUnreachable(Known* known) {
  std::map<std::string, std::string> unreachable;
  for (const repository::OpenedStore& store : known->stores) {
    if (store.store == nullptr) unreachable[store.name] = base::Message(store.status);
  }
  for (const auto& [store, why] : known->catalog.unreadable)
    unreachable[store] = base::Message(why);
  std::erase_if(known->readable,
                [&](const auto& store) { return unreachable.contains(store.name); });
  return unreachable;
}

int ReportVerified(const Session& session, const Known& known,
                   const maintenance::VerifyResult& result,
                   const std::map<std::string, std::string>& unreachable, bool deep) {
  nlohmann::json bad = nlohmann::json::array();
  std::vector<std::string> acknowledged = known.catalog.acknowledged;
  std::string text;
  bool key_missing = false;
  bool damaged = !known.catalog.findings.empty() || !result.empty.empty();
  for (const repository::BadCopy& copy : result.bad) {
    if (repository::IsDamage(copy.why) && ledger::IsAcknowledged(known.catalog, LossText(copy))) {
      acknowledged.push_back(LossText(copy));
      continue;
    }
    bad.push_back({{"name", copy.name},
                   {"store", copy.store},
                   {"what", std::string(base::Message(copy.why))}});
    const bool unread = absl::IsUnavailable(copy.why) || absl::IsDeadlineExceeded(copy.why);
    text += fmt::format("{:<10} {} in store {}: {}\n", unread ? "UNREAD" : "DAMAGED", copy.name,
                        copy.store, base::Message(copy.why));
    key_missing = key_missing || absl::IsPermissionDenied(copy.why);
    damaged = damaged || !unread;
  }

  const auto lines = [&](std::string_view label, const std::vector<std::string>& what,
                         std::string_view end = "") {
    for (const std::string& line : what) text += fmt::format("{:<10} {}{}\n", label, line, end);
  };
  lines("LOG", known.catalog.findings);
  lines("EMPTY", result.empty);
  for (const auto& [store, why] : unreachable) {
    text += fmt::format("UNREAD     store {}: {}\n", store, why);
  }
  lines("accepted", acknowledged);
  lines("stranger", result.strangers, ": no log speaks of it");
  if (!known.catalog.findings.empty() || (damaged && !bad.empty() && !key_missing)) {
    text +=
        "next       `copy` repairs from intact copies; `verify --acknowledge` accepts the rest\n";
  }

  const bool ok = !damaged && bad.empty() && unreachable.empty();
  const char* const failed = damaged ? "DAMAGED" : "INCOMPLETE";
  text += fmt::format("{:<10}  {} logs, {} copies, {} read back ({}{})\n", ok ? "ok" : failed,
                      known.catalog.logs, CountText(result.objects), CountText(result.read_back),
                      SizeText(result.bytes_read), deep ? ", opened" : "");
  Print(session,
        {{"ok", ok},
         {"logs", known.catalog.logs},
         {"copies", result.objects},
         {"read_back", result.read_back},
         {"bytes_read", result.bytes_read},
         {"bad", bad},
         {"log_findings", known.catalog.findings},
         {"strangers", result.strangers},
         {"empty", result.empty},
         {"unreachable", unreachable},
         {"acknowledged", acknowledged}},
        [&] { return text; });
  if (key_missing) return kKey;
  if (damaged) return kDamaged;
  return ok ? kOk : kUnreachable;
}

int RunVerify(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  maintenance::VerifyOptions options{
      .percent = flags.Bool("all") ? 100 : static_cast<int>(flags.Int("percent")),
      .deep = flags.Bool("deep"),
      .reload = nullptr};
  if (options.percent < 0 || options.percent > 100) {
    return Fail(kUsage, "--percent: take 0 to 100");
  }
  Known known;
  const int loaded = LoadKnown(session, flags.Bool("trust-any-signer"), &known);
  if (loaded != kOk) return loaded;
  SetAsideAcknowledged(&known.catalog);
  const std::map<std::string, std::string> unreachable = TakeUnreachable(&known);
  const bool acknowledge = flags.Bool("acknowledge");
  if (acknowledge) {
    if (!unreachable.empty()) {
      return Fail(kUnreachable, fmt::format("nothing is acknowledged while store {} cannot be read",
                                            unreachable.begin()->first));
    }
    const absl::Status repaired = RepairLogsOf(session, &known);
    if (!repaired.ok()) return Fail(repaired);
  }

  options.reload = [&] { return LoadAgain(session, known); };
  maintenance::VerifyResult result;
  {
    Progress progress(session, "verify");
    result = maintenance::Verify(session.env.clock, session.env.random, known.catalog,
                                 known.readable, known.keys.identities, options,
                                 [&](uint64_t done, uint64_t total) { progress.At(done, total); });
  }
  RecordDamage(session, known, result);
  if (acknowledge) {
    const absl::Status acknowledged = Acknowledge(session, result, &known);
    if (!acknowledged.ok()) return Fail(acknowledged);
  }
  return ReportVerified(session, known, result, unreachable, options.deep);
}

}  // namespace

Command VerifyCommand() {
  return {.name = "verify",
          .usage = "[cluster]",
          .summary = "Check the logs, and that the stores hold what they state",
          .flags = kVerifyFlags,
          .run = RunVerify};
}

}  // namespace keeper
