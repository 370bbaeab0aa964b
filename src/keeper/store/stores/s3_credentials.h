// Who asks an S3 server. Values of one thread; the functions are safe on any.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "vault/secret.h"

namespace stores {

struct S3Credentials {
  std::string access_key;  // not a secret
  vault::Secret secret_key;
  vault::Secret session_token;            // empty unless they are temporary
  std::optional<base::Duration> expires;  // since 1970
  // They came from a program or over the network, and so are kept. Others are read for each
  // request, so that a file may be replaced under a running keeper.
  bool cacheable = false;
};

// Called by one thread at a time.
using S3CredentialsSource = absl::AnyInvocable<absl::StatusOr<S3Credentials>()>;

// Keeps cacheable credentials until five minutes before they expire (half their life at least), or
// for 15 minutes where they do not say. While the source fails, those that have not expired serve.
// Thread-safe.
class S3CredentialsCache {
 public:
  S3CredentialsCache(const base::Clock& clock, S3CredentialsSource source);
  absl::StatusOr<std::shared_ptr<const S3Credentials>> Get();
  // After a service refused `rejected`: other credentials, or null when there are none. Asks the
  // source once in ten seconds at most, since most refusals are for want of a permission.
  std::shared_ptr<const S3Credentials> Renew(const S3Credentials& rejected);

 private:
  absl::Status Fetch();

  const base::Clock& clock_;
  std::mutex mutex_;  // guards what follows; held while the source is asked
  S3CredentialsSource source_;
  std::shared_ptr<const S3Credentials> current_;
  base::Duration asked_at_{};    // monotonic
  base::Duration refresh_at_{};  // monotonic
};

// InvalidArgument unless both keys are there and all three can stand in a header.
absl::StatusOr<S3Credentials> MakeS3Credentials(std::string_view access_key,
                                                std::string_view secret_key,
                                                std::string_view session_token);

// The settings of one profile, with names in lower case. Nested ones are named "s3.endpoint_url".
using AwsProfile = std::map<std::string, vault::Secret, std::less<>>;
using AwsProfiles = std::map<std::string, AwsProfile, std::less<>>;
// A credentials or config file of the AWS tools, or lines of `[export] NAME=value`. What stands
// before any [section] is the profile "default". InvalidArgument names the line, never a value.
absl::StatusOr<AwsProfiles> ParseAwsProfiles(std::string_view text);
// Empty where it is not set.
std::string_view SettingOf(const AwsProfile& profile, std::string_view name);

// Its keys (aws_access_key_id or access_key, aws_secret_access_key or secret_key, aws_session_token
// or session_token), or what its credential_process prints.
absl::StatusOr<S3Credentials> CredentialsOfProfile(base::Files& files, const AwsProfile& profile);

// The JSON of credential_process, and of the endpoints for container and instance roles.
absl::StatusOr<S3Credentials> ParseS3CredentialsJson(std::string_view text);

// That JSON, or the keys of a profile: the named one, else the only one, else $AWS_PROFILE, else
// "default". Runs no program.
absl::StatusOr<S3Credentials> ParseS3Credentials(std::string_view text,
                                                 std::string_view profile = "");

// The same from a file, whose profile may also name a credential_process. vault::ReadSecret says
// which modes it may have.
S3CredentialsSource S3CredentialsFromFile(base::Files& files, std::string path,
                                          std::string profile = "");

// The value of an environment variable; empty where it is not set.
std::string EnvironmentVariable(const char* name);

}  // namespace stores
