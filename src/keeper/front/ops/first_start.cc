#include "ops/first_start.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <sstream>

#include "agent/connect.h"
#include "base/status.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"
#include "stores/mount_point.h"
#include "vault/secret.h"

namespace ops {
namespace {

constexpr base::Duration kDiscoveryTimeout = std::chrono::seconds(5);

// `generate` gives the text of a new file, `public_key` what a text is the secret of.
template <typename Generate, typename PublicKey>
absl::StatusOr<KeyFile> EnsureKey(repository::Environment env, const std::string& path,
                                  const Generate& generate, const PublicKey& public_key) {
  KeyFile key{.path = path, .is_new = !base::Exists(env.files, path)};
  if (key.is_new) RETURN_IF_ERROR(WriteNewFile(env, path, generate().view()));
  ASSIGN_OR_RETURN(const vault::Secret text, vault::ReadSecret(env.files, {.file = path}));
  const absl::StatusOr<std::string> read = public_key(text.view());
  if (!read.ok()) return base::Annotate(read.status(), path);
  key.public_key = *read;
  return key;
}

absl::StatusOr<KeyFile> EnsureIdentity(repository::Environment env, const std::string& path,
                                       const vault::Identity& identity) {
  return EnsureKey(
      env, path, [&] { return vault::Secret(IdentityFileText(identity)); },
      [](std::string_view text) -> absl::StatusOr<std::string> {
        ASSIGN_OR_RETURN(const auto identities, vault::ParseIdentities(text));
        return identities.front().recipient().ToString();
      });
}

absl::StatusOr<KeyFile> EnsureSigningKey(repository::Environment env, const std::string& path,
                                         const vault::SigningKey& signing) {
  return EnsureKey(
      env, path, [&] { return signing.ToSecret(); },
      [](std::string_view text) -> absl::StatusOr<std::string> {
        ASSIGN_OR_RETURN(const vault::SigningKey key, vault::SigningKey::Parse(text));
        return key.verifying_key().ToString();
      });
}

absl::StatusOr<etcdserverpb::MemberListResponse> ListMembersOf(repository::Environment env,
                                                               const config::Cluster& cluster) {
  ASSIGN_OR_RETURN(const auto opened, agent::OpenCluster(env, cluster));
  return opened->any().Call(client::kMemberList, etcdserverpb::MemberListRequest(),
                            {.timeout = kDiscoveryTimeout});
}

}  // namespace

absl::Status WriteNewFile(repository::Environment env, const std::string& path,
                          std::string_view text) {
  // The kubelet starts every manifest whose name does not begin with a dot.
  const std::string partial = base::JoinPath(
      base::DirName(path), fmt::format(".{}.{:016x}.tmp", base::BaseName(path), env.random.Next()));
  ASSIGN_OR_RETURN(const auto file,
                   env.files.Open(partial, {.write = true, .create = true, .exclusive = true}));
  absl::Status status = file->Append(text);
  if (status.ok()) status = file->Sync();
  if (status.ok()) status = env.files.RenameNew(partial, path);
  if (status.ok()) return env.files.SyncDirectory(base::DirName(path));
  env.files.Remove(partial).IgnoreError();  // the first error is what counts
  return status;
}

absl::Status MakeStoreDirectory(base::Files& files, const config::Store& store) {
  RETURN_IF_ERROR(stores::CheckMounted(files, store.path, store.mount_point, {}));
  if (store.path.empty() || base::Exists(files, store.path)) return absl::OkStatus();
  RETURN_IF_ERROR(base::Annotate(files.MakeDirectory(store.path, 0700),
                                 "mount the store's disk or create its directory"));
  return files.SyncDirectory(base::DirName(store.path));
}

absl::StatusOr<FirstKeys> EnsureKeys(repository::Environment env, const std::string& dir,
                                     const KeySources& sources) {
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(env.files, dir, 0700));
  FirstKeys keys;
  const vault::SharedKeys wanted = sources.shared.value_or(vault::SharedKeys{
      vault::Identity::Generate(env.random), vault::SigningKey::Generate(env.random)});
  ASSIGN_OR_RETURN(keys.identity,
                   EnsureIdentity(env, base::JoinPath(dir, "identity"), wanted.identity));
  if (sources.recovery) {
    ASSIGN_OR_RETURN(keys.recovery, EnsureIdentity(env, base::JoinPath(dir, "recovery-identity"),
                                                   vault::Identity::Generate(env.random)));
  }
  ASSIGN_OR_RETURN(keys.signing,
                   EnsureSigningKey(env, base::JoinPath(dir, "signing.key"), wanted.signing));
  if (sources.shared.has_value() &&
      (keys.identity.public_key != wanted.identity.recipient().ToString() ||
       keys.signing.public_key != wanted.signing.verifying_key().ToString())) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{} holds other keys than --join: move it away, and keep it if any "
                            "backup was made with them",
                            dir);
  }
  return keys;
}

std::vector<std::string> MemberEndpoints(repository::Environment env,
                                         const config::Cluster& cluster) {
  // Why the given endpoints do not answer is for `check` to say.
  const auto list = ListMembersOf(env, cluster);
  if (!list.ok()) return cluster.endpoints;

  const std::string scheme = cluster.endpoints.front().starts_with("https:") ? "https:" : "http:";
  config::Cluster all = cluster;
  all.endpoints.clear();
  for (const etcdserverpb::Member& member : list->members()) {
    if (member.islearner()) continue;
    const auto url = std::find_if(member.clienturls().begin(), member.clienturls().end(),
                                  [&](const std::string& one) { return one.starts_with(scheme); });
    // Members that all advertise localhost cannot be told apart from here.
    if (url == member.clienturls().end() ||
        std::find(all.endpoints.begin(), all.endpoints.end(), *url) != all.endpoints.end()) {
      return cluster.endpoints;
    }
    all.endpoints.push_back(*url);
  }
  std::sort(all.endpoints.begin(), all.endpoints.end());
  const auto opened = agent::OpenCluster(env, all);
  if (!opened.ok()) return cluster.endpoints;
  for (const capture::MemberState& member : (*opened)->Survey(kDiscoveryTimeout)) {
    if (!member.status.ok() || member.cluster_id != list->header().cluster_id()) {
      return cluster.endpoints;
    }
  }
  return all.endpoints;
}

bool HasEncryptedSecrets(repository::Environment env, const config::Cluster& cluster) {
  const auto opened = agent::OpenCluster(env, cluster);
  if (!opened.ok()) return false;
  etcdserverpb::RangeRequest request;
  request.set_key("/registry/secrets/");
  request.set_range_end("/registry/secrets0");
  request.set_limit(20);
  const auto read = (*opened)->any().Call(client::kRange, request, {.timeout = kDiscoveryTimeout});
  return read.ok() && std::any_of(read->kvs().begin(), read->kvs().end(), [](const auto& kv) {
           return kv.value().starts_with("k8s:enc:");
         });
}

std::string IdentityFileText(const vault::Identity& identity) {
  return fmt::format("# public key: {}\n{}\n", identity.recipient().ToString(),
                     identity.ToSecret().view());
}

std::vector<std::string> EarlierRecipients(base::Files& files, const std::string& dir) {
  std::vector<std::string> recipients;
  if (base::Exists(files, base::JoinPath(dir, "recovery-identity")) ||
      !base::Exists(files, base::JoinPath(dir, "identity")))
    return recipients;
  std::istringstream words(base::ReadFile(files, base::JoinPath(dir, "join-command")).value_or(""));
  for (std::string word; words >> word;) {
    if (word == "--recipient" && words >> word) recipients.push_back(word);
  }
  return recipients;
}

bool HasMemberAt(repository::Environment env, const config::Cluster& cluster,
                 const std::string& peer_url) {
  const auto list = ListMembersOf(env, cluster);
  return list.ok() &&
         std::any_of(list->members().begin(), list->members().end(), [&](const auto& one) {
           return std::count(one.peerurls().begin(), one.peerurls().end(), peer_url) > 0;
         });
}

}  // namespace ops
