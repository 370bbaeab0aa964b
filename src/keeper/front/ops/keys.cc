#include "ops/keys.h"

#include <nlohmann/json.hpp>
#include <string_view>

#include "base/status.h"
#include "ops/first_start.h"
#include "vault/age_keys.h"
#include "vault/signing.h"

namespace ops {
namespace {

absl::Status WriteKeyFile(base::Files& files, const std::string& path, std::string_view content) {
  ASSIGN_OR_RETURN(const auto file,
                   files.Open(path, {.write = true, .create = true, .exclusive = true}));
  RETURN_IF_ERROR(file->Append(content));
  RETURN_IF_ERROR(file->Sync());
  return files.SyncDirectory(base::DirName(path));
}

}  // namespace

absl::StatusOr<std::string> GenerateIdentity(repository::Environment env, const std::string& path) {
  const vault::Identity identity = vault::Identity::Generate(env.random);
  RETURN_IF_ERROR(WithExit(kUsage, WriteKeyFile(env.files, path, IdentityFileText(identity))));
  return identity.recipient().ToString();
}

absl::StatusOr<std::string> GenerateSigningKey(repository::Environment env,
                                               const std::string& path) {
  const vault::SigningKey key = vault::SigningKey::Generate(env.random);
  RETURN_IF_ERROR(WithExit(kUsage, WriteKeyFile(env.files, path, key.ToSecret().view())));
  return key.verifying_key().ToString();
}

absl::StatusOr<KeysResult> ListKeys(repository::Environment env, const config::Config& config) {
  const auto keys = repository::LoadReaderKeys(env, config);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  KeysResult result{.recipients = config.encryption.recipients};
  for (const vault::Identity& identity : keys->identities)
    result.identities.push_back(identity.recipient().ToString());
  for (const vault::VerifyingKey& key : keys->trusted)
    result.trusted_signers.push_back(key.ToString());
  return result;
}

nlohmann::json ToJson(const KeysResult& result) {
  return {{"recipients", result.recipients},
          {"identities", result.identities},
          {"trusted_signers", result.trusted_signers}};
}

}  // namespace ops
