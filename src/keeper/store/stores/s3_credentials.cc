#include "stores/s3_credentials.h"

#include <algorithm>
#include <cctype>
#include <chrono>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "vault/key_text.h"

namespace stores {
namespace {

constexpr base::Duration kRefreshMargin = std::chrono::minutes(5);
constexpr base::Duration kKeptWithoutExpiry = std::chrono::minutes(15);
constexpr base::Duration kAskAgainAfter = std::chrono::seconds(10);

bool IsJsonObject(std::string_view text) { return vault::Trimmed(text).starts_with('{'); }

std::string_view WithoutComment(std::string_view value) {
  for (const std::string_view mark : {" #", "\t#", " ;", "\t;"}) {
    value = value.substr(0, value.find(mark));
  }
  return vault::Trimmed(value);
}

absl::StatusOr<S3Credentials> KeysOf(const AwsProfile& profile) {
  const auto key = [&](std::initializer_list<std::string_view> names) {
    for (const std::string_view name : names) {
      const std::string_view value = SettingOf(profile, name);
      if (!value.empty()) return value;
    }
    return std::string_view();
  };
  return MakeS3Credentials(key({"aws_access_key_id", "access_key", "access_key_id"}),
                           key({"aws_secret_access_key", "secret_key", "secret_access_key"}),
                           key({"aws_session_token", "session_token"}));
}

absl::StatusOr<AwsProfile> ChooseProfile(std::string_view text, std::string_view named) {
  ASSIGN_OR_RETURN(AwsProfiles profiles, ParseAwsProfiles(text));
  if (profiles.empty()) return AwsProfile();
  if (named.empty() && profiles.size() == 1) return std::move(profiles.begin()->second);
  std::string name = named.empty() ? EnvironmentVariable("AWS_PROFILE") : std::string(named);
  if (name.empty()) name = "default";
  const auto found = profiles.find(name);
  if (found != profiles.end()) return std::move(found->second);
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "S3 credentials: no profile `{}`; name one as the store's `profile`",
                          name);
}

}  // namespace

S3CredentialsCache::S3CredentialsCache(const base::Clock& clock, S3CredentialsSource source)
    : clock_(clock), source_(std::move(source)) {}

absl::Status S3CredentialsCache::Fetch() {
  absl::StatusOr<S3Credentials> fetched = source_();
  asked_at_ = clock_.Monotonic();
  RETURN_IF_ERROR(fetched.status());
  base::Duration kept = kKeptWithoutExpiry;
  if (fetched->expires.has_value()) {
    // What looks expired may be our clock's fault: the service decides.
    const base::Duration life = *fetched->expires - clock_.Wall();
    kept = life > base::Duration(0) ? life - std::min(kRefreshMargin, life / 2) : kAskAgainAfter;
  }
  refresh_at_ = asked_at_ + (fetched->cacheable ? kept : base::Duration(0));
  current_ = std::make_shared<const S3Credentials>(*std::move(fetched));
  return absl::OkStatus();
}

absl::StatusOr<std::shared_ptr<const S3Credentials>> S3CredentialsCache::Get() {
  const std::lock_guard lock(mutex_);
  if (current_ != nullptr && clock_.Monotonic() < refresh_at_) return current_;
  const absl::Status fetched = Fetch();
  if (fetched.ok()) return current_;
  if (current_ == nullptr || !current_->cacheable || !current_->expires.has_value()) return fetched;
  const base::Duration left = *current_->expires - clock_.Wall();
  if (left <= base::Duration(0)) return fetched;
  refresh_at_ = asked_at_ + std::min(left, kAskAgainAfter);
  return current_;
}

std::shared_ptr<const S3Credentials> S3CredentialsCache::Renew(const S3Credentials& rejected) {
  if (!rejected.cacheable) return nullptr;
  const std::lock_guard lock(mutex_);
  if (current_.get() == &rejected && clock_.Monotonic() - asked_at_ >= kAskAgainAfter &&
      !Fetch().ok()) {
    return nullptr;  // the caller reports the service's refusal
  }
  const bool same = current_->access_key == rejected.access_key &&
                    current_->secret_key.view() == rejected.secret_key.view() &&
                    current_->session_token.view() == rejected.session_token.view();
  return same ? nullptr : current_;
}

absl::StatusOr<S3Credentials> MakeS3Credentials(std::string_view access_key,
                                                std::string_view secret_key,
                                                std::string_view session_token) {
  if (access_key.empty() || secret_key.empty()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "S3 credentials: no {}",
                            access_key.empty() ? "access key (aws_access_key_id)"
                                               : "secret key (aws_secret_access_key)");
  }
  for (const std::string_view value : {access_key, secret_key, session_token}) {
    if (!std::all_of(value.begin(), value.end(), [](char c) { return c >= ' ' && c <= '~'; })) {
      return absl::InvalidArgumentError("S3 credentials: a key has characters outside ASCII text");
    }
  }
  return S3Credentials{.access_key = std::string(access_key),
                       .secret_key = vault::Secret(std::string(secret_key)),
                       .session_token = vault::Secret(std::string(session_token))};
}

absl::StatusOr<AwsProfiles> ParseAwsProfiles(std::string_view text) {
  const vault::Secret utf8 = vault::AsUtf8(text);
  AwsProfiles profiles;
  std::string section = "default";
  std::string parent;  // the last setting, if it has no value: deeper lines belong to it
  size_t parent_indent = 0;
  std::string_view rest = utf8.view();
  for (size_t number = 1; !rest.empty(); ++number) {
    const size_t indent = rest.find_first_not_of(" \t");
    std::string_view line = vault::TakeLine(&rest);
    if (line.empty() || line.starts_with('#') || line.starts_with(';')) continue;
    if (line.starts_with('[') && line.find(']') != std::string_view::npos) {
      std::string_view name = vault::Trimmed(line.substr(1, line.find(']') - 1));
      if (name.starts_with("profile ")) name = vault::Unquoted(vault::Trimmed(name.substr(8)));
      section = name;
      parent.clear();
      continue;
    }
    if (line.starts_with("export ")) line.remove_prefix(7);
    const size_t separator = line.find_first_of("=:");
    if (separator == std::string_view::npos) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "S3 credentials, line {}: expected name = value", number);
    }
    std::string name(vault::Trimmed(line.substr(0, separator)));
    std::transform(name.begin(), name.end(), name.begin(),
                   [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
    std::string_view value = line.substr(separator + 1);
    // The quotes of a command are the shell's.
    value = name == "credential_process" ? vault::Trimmed(value)
                                         : vault::Unquoted(WithoutComment(value));
    if (!parent.empty() && indent > parent_indent) {
      name = fmt::format("{}.{}", parent, name);
    } else {
      parent = value.empty() ? name : "";
      parent_indent = indent;
    }
    profiles[section][name] = vault::Secret(std::string(value));
  }
  return profiles;
}

std::string_view SettingOf(const AwsProfile& profile, std::string_view name) {
  const auto found = profile.find(name);
  return found == profile.end() ? std::string_view() : found->second.view();
}

absl::StatusOr<S3Credentials> CredentialsOfProfile(base::Files& files, const AwsProfile& profile) {
  // Its own keys, if it has any, would be another identity than the one that is meant.
  for (const std::string_view name : {"role_arn", "sso_session", "sso_start_url"}) {
    if (SettingOf(profile, name).empty()) continue;
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "S3 credentials: a profile with {} is not supported; give the store a "
                            "credentials_command that runs `aws configure export-credentials`",
                            name);
  }
  absl::StatusOr<S3Credentials> keys = KeysOf(profile);
  const std::string_view process = SettingOf(profile, "credential_process");
  if (keys.ok() || process.empty()) return keys;
  const auto printed = vault::ReadSecret(files, {.command = std::string(process)});
  RETURN_IF_ERROR(base::Annotate(printed.status(), "credential_process"));
  ASSIGN_OR_RETURN(S3Credentials credentials, ParseS3CredentialsJson(printed->view()));
  credentials.cacheable = true;
  return credentials;
}

absl::StatusOr<S3Credentials> ParseS3CredentialsJson(std::string_view text) {
  // No such document nests, and a deep one would cost stack.
  const auto flat = [](int depth, nlohmann::json::parse_event_t, nlohmann::json&) {
    return depth <= 1;
  };
  const nlohmann::json json = nlohmann::json::parse(vault::Trimmed(text), flat, false);
  if (!json.is_object()) return absl::InvalidArgumentError("S3 credentials: not a JSON object");
  const auto field = [&](const char* name) {
    const auto found = json.find(name);
    if (found == json.end() || !found->is_string()) return std::string_view();
    return std::string_view(found->get_ref<const std::string&>());
  };
  const std::string_view token = field("Token").empty() ? field("SessionToken") : field("Token");
  ASSIGN_OR_RETURN(S3Credentials credentials,
                   MakeS3Credentials(field("AccessKeyId"), field("SecretAccessKey"), token));
  if (field("Expiration").empty()) return credentials;
  credentials.expires = base::ParseRfc3339(field("Expiration"));
  if (!credentials.expires.has_value()) {
    return absl::InvalidArgumentError("S3 credentials: Expiration is not an RFC 3339 time");
  }
  return credentials;
}

absl::StatusOr<S3Credentials> ParseS3Credentials(std::string_view text, std::string_view profile) {
  if (IsJsonObject(text)) return ParseS3CredentialsJson(text);
  ASSIGN_OR_RETURN(const AwsProfile chosen, ChooseProfile(text, profile));
  return KeysOf(chosen);
}

S3CredentialsSource S3CredentialsFromFile(base::Files& files, std::string path,
                                          std::string profile) {
  return [&files, path = std::move(path),
          profile = std::move(profile)]() -> absl::StatusOr<S3Credentials> {
    ASSIGN_OR_RETURN(const vault::Secret text, vault::ReadSecret(files, {.file = path}));
    const auto read = [&]() -> absl::StatusOr<S3Credentials> {
      if (IsJsonObject(text.view())) return ParseS3CredentialsJson(text.view());
      ASSIGN_OR_RETURN(const AwsProfile chosen, ChooseProfile(text.view(), profile));
      return CredentialsOfProfile(files, chosen);
    };
    absl::StatusOr<S3Credentials> credentials = read();
    if (!credentials.ok()) return base::Annotate(credentials.status(), path);
    return credentials;
  };
}

std::string EnvironmentVariable(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : value;
}

}  // namespace stores
