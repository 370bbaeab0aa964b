// The places where the AWS tools look for credentials, each steered by the same variables.
// Blocking; thread-safe.
//
// Unlike those tools, nothing here falls through from one source to the network: a metadata address
// is contacted only by the function for it, which only a configuration that names it calls.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "stores/s3_credentials.h"

namespace stores {

struct CredentialsRequest {
  std::string method = "GET";
  std::string url;
  std::vector<std::string> headers;  // "name: value"
  std::string body;
  bool direct = true;  // never through a proxy
  std::string ca_file;
};
struct CredentialsResponse {
  long status = 0;
  std::string body;
};
// Follows no redirect, and takes 64 KiB and ten seconds at most. Unavailable without a response.
absl::StatusOr<CredentialsResponse> SendCredentialsRequest(const CredentialsRequest& request);

// What the sources see of the host. `files` outlives it.
struct AwsHost {
  base::Files& files;
  std::function<std::string(const char*)> variable;
  std::function<absl::StatusOr<CredentialsResponse>(const CredentialsRequest&)> send;
};
AwsHost RealAwsHost(base::Files& files);

// A profile (empty: $AWS_PROFILE, else "default") of ~/.aws/config and ~/.aws/credentials together.
// NotFound when neither has it.
absl::StatusOr<AwsProfile> SharedProfile(const AwsHost& host, std::string name);

// What the AWS tools would use, from their variables or else from SharedProfile; empty where it is
// not set. A profile that cannot be read is reported only when credentials are taken from it.
struct AwsSettings {
  std::string s3_endpoint;
  std::string sts_endpoint;
  std::string region;
  std::string ca_file;
};
AwsSettings SettingsOfAwsTools(const AwsHost& host, const std::string& profile);

// The variables with keys, unless a profile is named or they are not set; then SharedProfile.
absl::StatusOr<S3Credentials> LocalCredentials(const AwsHost& host, const std::string& profile);
// AssumeRoleWithWebIdentity at the STS of `region`, as EKS sets it up for a service account.
absl::StatusOr<S3Credentials> WebIdentityCredentials(const AwsHost& host, std::string_view region);
// The role of an ECS task, or EKS Pod Identity.
absl::StatusOr<S3Credentials> ContainerCredentials(const AwsHost& host);
// The role of an EC2 instance, by IMDSv2.
absl::StatusOr<S3Credentials> InstanceCredentials(const AwsHost& host);

}  // namespace stores
