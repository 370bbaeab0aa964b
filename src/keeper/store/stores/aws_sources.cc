#include "stores/aws_sources.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "stores/s3_answers.h"
#include "stores/s3_client.h"
#include "vault/key_text.h"
#include "web/client.h"

namespace stores {
namespace {

std::string VariableOr(const AwsHost& host, const char* name, std::string fallback) {
  std::string value = host.variable(name);
  return value.empty() ? std::move(fallback) : std::move(value);
}

// Tokens are mounted readable for all, and AWS's config file holds no secret: any mode will do.
absl::StatusOr<vault::Secret> ReadSmallFile(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
  if (info.size_bytes > uint64_t{1} << 20) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: is larger than 1 MiB", path);
  }
  ASSIGN_OR_RETURN(std::string text, base::ReadFile(files, path));
  return vault::Secret(std::move(text));
}

bool IsTrue(std::string_view text) { return text == "true" || text == "True" || text == "TRUE"; }

bool FitsInHeader(std::string_view text) {
  return std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; });
}

// The body of a response of 200. No error quotes a body, but for what STS says in its own form.
absl::StatusOr<std::string> FetchBody(const AwsHost& host, const CredentialsRequest& request) {
  ASSIGN_OR_RETURN(CredentialsResponse response, host.send(request));
  if (response.status == 200) return std::move(response.body);
  const S3Error error = ParseS3Error(response.body);
  const bool passing = response.status >= 500 || response.status == 429 ||
                       error.code == "Throttling" || error.code == "IDPCommunicationError";
  return base::MakeStatus(
      passing ? absl::StatusCode::kUnavailable : absl::StatusCode::kPermissionDenied,
      "S3 credentials: {} {}: HTTP status {}{}; check the role and the store's credentials_source",
      request.method, request.url, response.status,
      error.code.empty() ? "" : fmt::format(", {}: {}", error.code, error.message));
}

absl::StatusOr<S3Credentials> FetchJson(const AwsHost& host, const CredentialsRequest& request) {
  ASSIGN_OR_RETURN(std::string body, FetchBody(host, request));
  const vault::Secret json(std::move(body));
  absl::StatusOr<S3Credentials> credentials = ParseS3CredentialsJson(json.view());
  if (!credentials.ok()) return base::Annotate(credentials.status(), request.url);
  credentials->cacheable = true;
  return credentials;
}

absl::Status NotSet(std::string_view source, std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "S3 credentials: credentials_source {} needs {}", source, what);
}

// Without TLS, the token goes only to this host or to the addresses of the ECS and EKS agents.
bool IsContainerEndpoint(std::string_view url) {
  if (url.starts_with("https://")) return true;
  if (!url.starts_with("http://")) return false;
  url.remove_prefix(7);
  const std::string_view authority = url.substr(0, url.find_first_of("/?#"));
  if (authority.find('@') != std::string_view::npos) return false;
  const std::string host(authority.substr(
      0, authority.starts_with('[') ? authority.find(']') + 1 : authority.find(':')));
  in_addr address{};
  if (::inet_pton(AF_INET, host.c_str(), &address) == 1 && host.starts_with("127.")) return true;
  return host == "localhost" || host == "[::1]" || host == "169.254.170.2" ||
         host == "169.254.170.23" || host == "[fd00:ec2::23]";
}

// Adds a file's settings of the profile; false where the file or the profile is not there.
absl::StatusOr<bool> MergeProfile(const absl::StatusOr<vault::Secret>& text,
                                  const std::string& path, const std::string& name,
                                  AwsProfile* profile) {
  if (absl::IsNotFound(text.status())) return false;
  RETURN_IF_ERROR(text.status());
  absl::StatusOr<AwsProfiles> profiles = ParseAwsProfiles(text->view());
  if (!profiles.ok()) return base::Annotate(profiles.status(), path);
  const auto found = profiles->find(name);
  if (found == profiles->end()) return false;
  for (auto& [setting, value] : found->second) (*profile)[setting] = std::move(value);
  const auto services = profiles->find(fmt::format("services {}", SettingOf(*profile, "services")));
  if (services == profiles->end()) return true;
  for (auto& [setting, value] : services->second) (*profile)[setting] = std::move(value);
  return true;
}

}  // namespace

absl::StatusOr<CredentialsResponse> SendCredentialsRequest(const CredentialsRequest& request) {
  web::Request sent{.method = request.method,
                    .url = request.url,
                    .headers = request.headers,
                    .body = request.body,
                    .body_bytes_max = vault::kSecretBytesMax,
                    .connect_timeout = std::chrono::seconds(3),
                    .timeout = std::chrono::seconds(10),
                    .tls = {.ca_file = request.ca_file, .ca_setting = "AWS_CA_BUNDLE"}};
  if (request.direct) sent.proxy = "";
  absl::StatusOr<web::Response> response = web::Client().Send(sent);
  if (response.ok()) return CredentialsResponse{response->status, std::move(response->body)};
  return base::MakeStatus(absl::StatusCode::kUnavailable, "S3 credentials: {} {}: {}",
                          request.method, request.url, base::Message(response.status()));
}

AwsHost RealAwsHost(base::Files& files) {
  return {.files = files, .variable = &EnvironmentVariable, .send = &SendCredentialsRequest};
}

absl::StatusOr<AwsProfile> SharedProfile(const AwsHost& host, std::string name) {
  if (name.empty()) name = VariableOr(host, "AWS_PROFILE", "default");
  const std::string folder = VariableOr(host, "HOME", "/nonexistent") + "/.aws/";
  const std::string config = VariableOr(host, "AWS_CONFIG_FILE", folder + "config");
  const std::string keys = VariableOr(host, "AWS_SHARED_CREDENTIALS_FILE", folder + "credentials");
  const auto config_info = host.files.Stat(config);
  if (config_info.ok() && config_info->size_bytes > 0 && (config_info->mode & 002) != 0) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{}: anybody may write it, and it can name a program; chmod o-w it",
                            config);
  }

  AwsProfile profile;
  ASSIGN_OR_RETURN(bool found,
                   MergeProfile(ReadSmallFile(host.files, config), config, name, &profile));
  // An empty file, or /dev/null, is how people switch it off.
  if (const auto info = host.files.Stat(keys); !info.ok() || info->size_bytes > 0) {
    ASSIGN_OR_RETURN(const bool in_keys, MergeProfile(vault::ReadSecret(host.files, {.file = keys}),
                                                      keys, name, &profile));
    found = found || in_keys;
  }
  if (found) return profile;
  return base::MakeStatus(absl::StatusCode::kNotFound, "no profile `{}` in {} or {}", name, keys,
                          config);
}

AwsSettings SettingsOfAwsTools(const AwsHost& host, const std::string& profile) {
  const absl::StatusOr<AwsProfile> shared = SharedProfile(host, profile);
  const auto first = [&](std::initializer_list<const char*> variables,
                         std::initializer_list<std::string_view> settings) {
    std::string value;
    for (const char* variable : variables) {
      if (value.empty()) value = host.variable(variable);
    }
    for (const std::string_view setting : settings) {
      if (value.empty() && shared.ok()) value = SettingOf(*shared, setting);
    }
    return value;
  };
  AwsSettings settings{.region = first({"AWS_REGION", "AWS_DEFAULT_REGION"}, {"region"}),
                       .ca_file = first({"AWS_CA_BUNDLE"}, {"ca_bundle"})};
  if (IsTrue(first({"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"}, {"ignore_configured_endpoint_urls"}))) {
    return settings;
  }
  settings.s3_endpoint =
      first({"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"}, {"s3.endpoint_url", "endpoint_url"});
  settings.sts_endpoint =
      first({"AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"}, {"sts.endpoint_url", "endpoint_url"});
  return settings;
}

absl::StatusOr<S3Credentials> LocalCredentials(const AwsHost& host, const std::string& profile) {
  if (profile.empty() && !host.variable("AWS_ACCESS_KEY_ID").empty()) {
    const vault::Secret secret_key(host.variable("AWS_SECRET_ACCESS_KEY"));
    const vault::Secret session_token(host.variable("AWS_SESSION_TOKEN"));
    // A Kubernetes Secret that was made with `echo` ends in a newline.
    absl::StatusOr<S3Credentials> credentials =
        MakeS3Credentials(vault::Trimmed(host.variable("AWS_ACCESS_KEY_ID")),
                          vault::Trimmed(secret_key.view()), vault::Trimmed(session_token.view()));
    if (!credentials.ok()) return base::Annotate(credentials.status(), "the environment");
    return credentials;
  }
  const absl::StatusOr<AwsProfile> shared = SharedProfile(host, profile);
  if (shared.ok()) return CredentialsOfProfile(host.files, *shared);
  if (!absl::IsNotFound(shared.status())) return shared.status();
  return base::MakeStatus(
      absl::StatusCode::kInvalidArgument,
      "no S3 credentials: {}{}; give the store a credentials_file, or for a role a "
      "credentials_source (web-identity, container, instance)",
      profile.empty() ? "AWS_ACCESS_KEY_ID is not set, and " : "", base::Message(shared.status()));
}

absl::StatusOr<S3Credentials> WebIdentityCredentials(const AwsHost& host, std::string_view region) {
  const std::string token_file = host.variable("AWS_WEB_IDENTITY_TOKEN_FILE");
  const std::string role = host.variable("AWS_ROLE_ARN");
  if (token_file.empty() || role.empty()) {
    return NotSet("web-identity", "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN");
  }
  ASSIGN_OR_RETURN(const vault::Secret token, ReadSmallFile(host.files, token_file));
  const std::string regional = fmt::format("https://sts.{}.amazonaws.com{}/", region,
                                           region.starts_with("cn-") ? ".cn" : "");
  const AwsSettings settings = SettingsOfAwsTools(host, "");
  const CredentialsRequest request{
      .method = "POST",
      .url = settings.sts_endpoint.empty() ? regional : settings.sts_endpoint,
      .headers = {"content-type: application/x-www-form-urlencoded"},
      .body = EncodeQuery(
          {{"Action", "AssumeRoleWithWebIdentity"},
           {"Version", "2011-06-15"},
           {"RoleArn", role},
           {"RoleSessionName", VariableOr(host, "AWS_ROLE_SESSION_NAME", "engram-keeper")},
           {"WebIdentityToken", std::string(vault::Trimmed(token.view()))}}),
      .direct = false,
      .ca_file = settings.ca_file};
  ASSIGN_OR_RETURN(const std::string body, FetchBody(host, request));
  ASSIGN_OR_RETURN(const StsCredentials given, ParseStsCredentials(body));
  ASSIGN_OR_RETURN(S3Credentials credentials,
                   MakeS3Credentials(given.access_key, given.secret_key, given.session_token));
  credentials.expires = base::ParseRfc3339(given.expiration);
  credentials.cacheable = true;
  return credentials;
}

absl::StatusOr<S3Credentials> ContainerCredentials(const AwsHost& host) {
  const std::string relative = host.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  CredentialsRequest request{.url = relative.empty()
                                        ? host.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
                                        : "http://169.254.170.2" + relative};
  if (!IsContainerEndpoint(request.url)) {
    return NotSet("container",
                  "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, or AWS_CONTAINER_CREDENTIALS_FULL_URI "
                  "with https, a loopback address or that of the ECS or EKS agent");
  }
  vault::Secret token(host.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"));
  if (const std::string file = host.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
      !file.empty()) {
    ASSIGN_OR_RETURN(token, ReadSmallFile(host.files, file));
  }
  const std::string_view authorization = vault::Trimmed(token.view());
  if (!FitsInHeader(authorization)) return NotSet("container", "a token of one line");
  if (!authorization.empty()) request.headers = {fmt::format("authorization: {}", authorization)};
  return FetchJson(host, request);
}

absl::StatusOr<S3Credentials> InstanceCredentials(const AwsHost& host) {
  if (IsTrue(host.variable("AWS_EC2_METADATA_DISABLED"))) {
    return NotSet("instance", "the metadata service, which AWS_EC2_METADATA_DISABLED forbids");
  }
  std::string service =
      VariableOr(host, "AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://169.254.169.254");
  if (service.ends_with('/')) service.pop_back();
  ASSIGN_OR_RETURN(const std::string token,
                   FetchBody(host, {.method = "PUT",
                                    .url = service + "/latest/api/token",
                                    .headers = {"x-aws-ec2-metadata-token-ttl-seconds: 300"}}));
  if (!FitsInHeader(vault::Trimmed(token))) return NotSet("instance", "a token of one line");
  CredentialsRequest request{
      .url = service + "/latest/meta-data/iam/security-credentials/",
      .headers = {fmt::format("x-aws-ec2-metadata-token: {}", vault::Trimmed(token))}};
  ASSIGN_OR_RETURN(const std::string roles, FetchBody(host, request));
  std::string_view lines = roles;
  const std::string_view role = vault::TakeLine(&lines);
  if (role.empty() || !FitsInHeader(role)) return NotSet("instance", "an instance with a role");
  request.url += role;
  return FetchJson(host, request);
}

}  // namespace stores
