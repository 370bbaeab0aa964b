#include "sim/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <set>
#include <string_view>
#include <vector>

#include "auth/policy.h"
#include "base/status.h"
#include "base/wire.h"
#include "bolt/check.h"
#include "bolt/db.h"
#include "mvcc/key_value.h"

namespace sim {
namespace {

constexpr uint64_t kFreshBytes = 4 * 4096;

absl::Status Differs(const std::string& what) { return absl::InternalError(what); }

// Its strings point into an answer or into the model, because copying large values is slow.
struct Row {
  std::string_view key;
  std::string_view value;
  int64_t created = 0;
  int64_t mod = 0;
  int64_t version = 0;
  int64_t lease = 0;
  friend bool operator==(const Row&, const Row&) = default;
};

Row RowOf(std::string_view key, const KeyValue& kv) {
  return {.key = key,
          .value = kv.value,
          .created = kv.created,
          .mod = kv.mod,
          .version = kv.version,
          .lease = kv.lease};
}

std::string Describe(const std::vector<Row>& rows) {
  std::string text;
  for (const Row& row : rows) {
    text += fmt::format(" {}={}:c{}m{}v{}l{}", row.key, row.value.substr(0, row.value.find('.')),
                        row.created, row.mod, row.version, row.lease);
  }
  return text;
}

absl::Status ReadKeys(member::Member& member, int64_t revision, std::string* answer) {
  return member.store()
      .Range({.key = " ", .range_end = {"\0", 1}, .revision = revision}, answer)
      .status();
}

// Revision 0 is the current one.
absl::Status CompareKeys(member::Member& member, int64_t revision, const std::vector<Row>& want) {
  constexpr size_t kOtherFieldsBytes = 64;
  size_t bytes = 0;
  for (const Row& row : want) bytes += row.key.size() + row.value.size() + kOtherFieldsBytes;
  std::string answer;
  answer.reserve(bytes);
  RETURN_IF_ERROR(ReadKeys(member, revision, &answer));

  std::vector<Row> got;
  base::wire::Reader reader(answer);
  while (reader.Next()) {
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(reader.bytes()));
    got.push_back({.key = kv.key,
                   .value = kv.value,
                   .created = kv.create_revision,
                   .mod = kv.mod_revision,
                   .version = kv.version,
                   .lease = kv.lease});
  }
  if (got == want) return absl::OkStatus();
  const std::string at = revision == 0 ? std::to_string(member.store().current_revision())
                                       : fmt::format("the old revision {}", revision);
  return Differs(fmt::format("keys at {}:{}, expected{}", at, Describe(got), Describe(want)));
}

AuthState AuthOf(member::Member& member) {
  const auto policy = member.auth().policy();
  const auth::User* root = policy->FindUser("root");
  return {.enabled = member.auth().enabled(),
          .root = root != nullptr,
          .root_has_role = root != nullptr && root->HasRole("root"),
          .guest = policy->FindUser("guest") != nullptr};
}

}  // namespace

absl::Status CompareState(member::Member& member, const Model& model) {
  if (const int64_t got = member.store().current_revision(); got != model.revision())
    return Differs(fmt::format("revision {}, expected {}", got, model.revision()));
  if (const int64_t got = member.store().compact_revision(); got != model.compacted())
    return Differs(fmt::format("compacted revision {}, expected {}", got, model.compacted()));
  std::vector<Row> rows;
  for (const auto& [key, kv] : model.keys()) rows.push_back(RowOf(key, kv));
  RETURN_IF_ERROR(CompareKeys(member, 0, rows));
  if (AuthOf(member) != model.auth()) return Differs("users or the state of auth differ");
  std::set<uint64_t> alarmed;
  for (const member::Alarm& alarm : member.alarms().List(0)) alarmed.insert(alarm.member_id);
  if (alarmed != model.no_space()) return Differs("the alarms differ");
  std::map<int64_t, int64_t> leases;
  for (const auto& lease : member.lessor().Leases()) leases[lease.id] = lease.granted_ttl_seconds;
  if (leases != model.leases()) {
    return Differs(
        fmt::format("{} leases, expected {}, or their TTLs", leases.size(), model.leases().size()));
  }
  for (const auto& [id, ttl] : leases) {
    ASSIGN_OR_RETURN(const auto attached, member.lessor().AttachedKeys(id));
    if (attached != model.KeysOf(id))
      return Differs(fmt::format("lease {} has {} keys, expected {}", id, attached.size(),
                                 model.KeysOf(id).size()));
  }
  return absl::OkStatus();
}

absl::Status CompareHistory(member::Member& member, const Model& model, base::Random& random) {
  const int64_t oldest = std::max<int64_t>(model.compacted(), 1);
  const auto draw = [&] {
    return oldest +
           static_cast<int64_t>(random.Below(static_cast<uint64_t>(model.revision() - oldest + 1)));
  };
  for (int i = 0; i < 3; ++i) {
    const int64_t revision = draw();
    std::vector<Row> rows;
    for (const auto& [key, kv] : model.At(revision)) rows.push_back(RowOf(key, *kv));
    RETURN_IF_ERROR(CompareKeys(member, revision, rows));
  }
  std::string answer;
  if (model.compacted() > 1 && ReadKeys(member, model.compacted() - 1, &answer).ok())
    return Differs(fmt::format("a read below the compacted revision {}", model.compacted()));
  for (int64_t revision : {model.revision(), draw()}) {
    if (revision <= model.compacted()) continue;  // stored ones follow the compaction before
    const auto want = model.HashAt(revision);
    if (!want) continue;
    ASSIGN_OR_RETURN(const mvcc::HashKv got,
                     member.store().HashByRevision(revision == model.revision() ? 0 : revision));
    if (got.hash != *want || got.hash_revision != revision)
      return Differs(
          fmt::format("HashKV at {} is {:08x}, expected {:08x}", revision, got.hash, *want));
  }
  return absl::OkStatus();
}

absl::Status CompareRecords(member::Member& member, const Model& model) {
  if (member.store().stats().compactions_running > 0) return absl::OkStatus();
  std::vector<std::pair<int64_t, int64_t>> records;
  RETURN_IF_ERROR(member.backend().View()->Scan({}, [&](const mvcc::Record& record) {
    records.emplace_back(record.revision.main, record.revision.sub);
    return true;
  }));
  const auto want = model.Records();
  if (records == want) return absl::OkStatus();
  std::vector<std::pair<int64_t, int64_t>> differing;
  std::set_symmetric_difference(records.begin(), records.end(), want.begin(), want.end(),
                                std::back_inserter(differing));
  return Differs(
      fmt::format("{} records, expected {}; the first that differs is {}_{}, compacted "
                  "is {}",
                  records.size(), want.size(), differing.front().first, differing.front().second,
                  model.compacted()));
}

absl::Status CheckDbFile(base::Files& disk, const std::string& path, base::Clock& clock) {
  const auto info = disk.Stat(path);
  // One that is no longer than a fresh file may be half made; the member makes it again.
  if (!info.ok() || info->size_bytes <= kFreshBytes) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const auto db,
      bolt::DB::Open(disk, path, {.read_only = true, .map_reserve_bytes = 1 << 20}, clock));
  const bolt::CheckReport report = bolt::Check(*db->BeginRead());
  if (report.ok()) return absl::OkStatus();
  return Differs("check: " + report.findings.front());
}

}  // namespace sim
