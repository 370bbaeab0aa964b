#include "ops/replaced_secrets.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "bolt/db.h"
#include "bundle/check.h"
#include "catalog/secrets.h"
#include "kube/decrypter.h"
#include "maintenance/scratch.h"
#include "mvcc/key_value.h"
#include "ops/point.h"
#include "restore/build.h"
#include "restore/host_bundles.h"
#include "snapshot/records.h"
#include "text/format.h"

namespace ops {
namespace {

struct Candidate {
  ChosenSecrets::Choice choice;
  const catalog::Object* bundle = nullptr;  // null: `choice` has its tar already
};
using Candidates = std::map<std::string, std::vector<Candidate>>;  // by key, the newest first
using Values = std::map<std::string, std::string>;                 // by etcd key

Candidates CandidatesOfReplacedKeys(const catalog::Inventory& inventory,
                                    const std::vector<std::string>& in_place) {
  Candidates all;
  const auto offer = [&](const catalog::KeyNames& entries, Candidate candidate) {
    for (const auto& of_key : catalog::SecretsByKey(entries)) {
      candidate.choice.secrets = of_key.second;
      const auto is_same = [&](const Candidate& one) {
        return one.choice.secrets == of_key.second;
      };
      if (std::ranges::none_of(all[of_key.first], is_same)) all[of_key.first].push_back(candidate);
    }
  };
  for (const std::string& tar : in_place) {
    offer(bundle::CheckFilesOnly(tar).value_or(bundle::Report()).keys,
          {.choice = {.origin = "a host's present files", .tar = tar}});
  }
  for (const catalog::HostBundles& host : restore::HostsNewestFirst(inventory)) {
    for (auto one = host.all.rbegin(); one != host.all.rend(); ++one)
      offer(*(*one)->encryptions, {.choice = {.origin = "bundle " + (*one)->name}, .bundle = *one});
  }
  std::erase_if(all, [](const auto& of_key) { return of_key.second.size() < 2; });
  return all;
}

absl::StatusOr<Values> EncryptedValuesOf(const Context& context, const Backups& backups,
                                         repository::Fetcher& fetcher,
                                         const catalog::RestorePoint& point) {
  const repository::Environment& env = context.env;
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, context.config.state_dir));
  const std::string path = base::JoinPath(folder->path(), "db");
  RETURN_IF_ERROR(restore::BuildUnproven(env.files, env.clock, fetcher,
                                         PlanFor(context, backups, point).materials, path, {})
                      .status());
  ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(env.files, path, {.read_only = true}, env.clock));
  Values values;
  RETURN_IF_ERROR(snapshot::ForEachRecord(
      *db->BeginRead(), [&](const snapshot::KeyRecord& record) -> absl::Status {
        values.erase(std::string(record.user_key));
        if (record.revision.tombstone || record.value.empty()) return absl::OkStatus();
        ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
        if (kube::IsEncrypted(kv.value)) values.emplace(kv.key, kv.value);
        return absl::OkStatus();
      }));
  return values;
}

// How many of the key's values it does not decrypt.
absl::StatusOr<size_t> TryOn(const Values& values, const std::string& key,
                             repository::Fetcher& fetcher, Candidate* candidate) {
  if (candidate->bundle != nullptr) {
    ASSIGN_OR_RETURN(candidate->choice.tar, fetcher.FetchBytes(*candidate->bundle));
  }
  kube::Decrypter decrypter;
  RETURN_IF_ERROR(decrypter.AddBundle(candidate->choice.tar));
  return static_cast<size_t>(std::ranges::count_if(values, [&](const auto& row) {
    return row.second.starts_with(key) && !decrypter.Decrypt(row.first, row.second).ok();
  }));
}

void ChooseFor(const std::string& key, std::vector<Candidate> candidates, const Values& values,
               repository::Fetcher& fetcher, ChosenSecrets* chosen) {
  auto fewest = static_cast<size_t>(
      std::ranges::count_if(values, [&](const auto& row) { return row.second.starts_with(key); }));
  std::string untried;
  for (Candidate& candidate : candidates) {
    if (fewest == 0) return;
    const absl::StatusOr<size_t> failures = TryOn(values, key, fetcher, &candidate);
    if (!failures.ok()) {
      untried = fmt::format("; {} could not be tried: {}", candidate.choice.origin,
                            base::Message(failures.status()));
    } else if (*failures < fewest) {
      fewest = *failures;
      chosen->by_key[key] = std::move(candidate.choice);
    }
  }
  if (fewest == 0) return;
  chosen->lacks.push_back(
      fmt::format("`{}` has had several secrets, and the best leaves {} unreadable{}", key,
                  text::Counted(fewest, "value"), untried));
}

}  // namespace

ChosenSecrets ChooseSecrets(const Context& context, const Backups& backups,
                            repository::Fetcher& fetcher, const catalog::RestorePoint& point,
                            const std::vector<std::string>& in_place) {
  ChosenSecrets chosen;
  Candidates candidates = CandidatesOfReplacedKeys(backups.inventory(), in_place);
  if (candidates.empty()) return chosen;
  const absl::StatusOr<Values> values = EncryptedValuesOf(context, backups, fetcher, point);
  for (auto& [key, of_key] : candidates) {
    if (values.ok()) {
      ChooseFor(key, std::move(of_key), *values, fetcher, &chosen);
    } else {
      chosen.lacks.push_back(fmt::format("`{}` has had several secrets, which cannot be tried: {}",
                                         key, base::Message(values.status())));
    }
  }
  return chosen;
}

restore::HostBundle ReadBundleWith(const ChosenSecrets& chosen, repository::Fetcher& fetcher,
                                   const catalog::HostBundles& host,
                                   const catalog::RestorePoint& point) {
  std::string wrong;
  catalog::HostBundles fitting = host;
  std::erase_if(fitting.all, [&](const catalog::Object* bundle) {
    for (const auto& [key, secrets] : catalog::SecretsByKey(*bundle->encryptions)) {
      const auto choice = chosen.by_key.find(key);
      if (choice == chosen.by_key.end() || std::ranges::includes(secrets, choice->second.secrets))
        continue;
      wrong = fmt::format("its secret of `{}` is not that of the values, which {} has", key,
                          choice->second.origin);
      return true;
    }
    return false;
  });
  restore::HostBundle read =
      restore::ReadHostBundle(fetcher, fitting.all.empty() ? host : fitting, point);
  read.newest = read.name == host.all.back()->name;
  if (fitting.all.empty()) read.undecryptable.push_back(wrong);
  return read;
}

}  // namespace ops
