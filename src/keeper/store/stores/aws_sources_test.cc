// The sources of credentials on a host that is made up: no socket is opened here.
#include "stores/aws_sources.h"

#include <map>

#include "base/testing.h"
#include "stores/testing/manual_time.h"

namespace stores {
namespace {

using base::StatusIs;
using std::chrono::minutes;
using std::chrono::seconds;
using testing::ElementsAre;
using testing::HasSubstr;

constexpr char kRoleJson[] = R"({"Code": "Success", "AccessKeyId": "ROLE", "SecretAccessKey": "s",
                                 "Token": "t", "Expiration": "1970-01-02T00:00:00Z"})";

class AwsSourcesTest : public testing::Test {
 protected:
  std::string Write(const std::string& name, std::string_view text) {
    EXPECT_OK(base::WriteFileAtomically(host_.files, scratch_ / name, text, 0600));
    return scratch_ / name;
  }

  base::ScratchDirectory scratch_;
  std::map<std::string, std::string> variables_ = {{"HOME", scratch_.path()}};
  std::map<std::string, CredentialsResponse> responses_;  // by URL
  std::vector<CredentialsRequest> requests_;
  AwsHost host_{.files = base::PosixFiles(),
                .variable = [this](const char* name) { return variables_[name]; },
                .send =
                    [this](const CredentialsRequest& request) {
                      requests_.push_back(request);
                      return responses_[request.url];
                    }};
};

TEST_F(AwsSourcesTest, WithoutAnyLocalCredentialsNothingIsContacted) {
  variables_["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://127.0.0.1:1/";
  variables_["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = "http://127.0.0.1:1";
  EXPECT_THAT(LocalCredentials(host_, ""),
              StatusIs(absl::StatusCode::kInvalidArgument, HasSubstr("credentials_source")));
  EXPECT_TRUE(requests_.empty());
}

TEST_F(AwsSourcesTest, VariablesComeFirstUnlessAProfileIsNamed) {
  variables_["AWS_SHARED_CREDENTIALS_FILE"] =
      Write("keys", "[default]\naccess_key=D\nsecret_key=s\n[b]\naccess_key=B\nsecret_key=s\n");
  EXPECT_EQ(LocalCredentials(host_, "").value().access_key, "D");
  variables_["AWS_PROFILE"] = "b";
  EXPECT_EQ(LocalCredentials(host_, "").value().access_key, "B");
  variables_["AWS_ACCESS_KEY_ID"] = "E\n";
  variables_["AWS_SECRET_ACCESS_KEY"] = "s";
  EXPECT_EQ(LocalCredentials(host_, "").value().access_key, "E");
  EXPECT_EQ(LocalCredentials(host_, "default").value().access_key, "D");
  EXPECT_THAT(LocalCredentials(host_, "c"),
              StatusIs(absl::StatusCode::kInvalidArgument, HasSubstr("no profile `c`")));
}

TEST_F(AwsSourcesTest, SettingsHaveThePrecedenceOfTheAwsTools) {
  variables_["AWS_CONFIG_FILE"] =
      Write("config",
            "[default]\nregion = r0\n"
            "[profile lab]\nregion = r1\nendpoint_url = all\nservices = own\nca_bundle = ca1\n"
            "[services own]\ns3 =\n  endpoint_url = s3\nec2 =\n  endpoint_url = ec2\n");
  const auto settings = [&](const std::string& profile) {
    const AwsSettings s = SettingsOfAwsTools(host_, profile);
    return std::vector{s.s3_endpoint, s.sts_endpoint, s.region, s.ca_file};
  };
  EXPECT_THAT(settings(""), ElementsAre("", "", "r0", ""));
  EXPECT_THAT(settings("lab"), ElementsAre("s3", "all", "r1", "ca1"));
  variables_["AWS_ENDPOINT_URL"] = "ALL";
  variables_["AWS_ENDPOINT_URL_STS"] = "STS";
  variables_["AWS_DEFAULT_REGION"] = "r2";
  variables_["AWS_CA_BUNDLE"] = "ca2";
  EXPECT_THAT(settings("lab"), ElementsAre("ALL", "STS", "r2", "ca2"));
  variables_["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] = "true";
  EXPECT_THAT(settings("lab"), ElementsAre("", "", "r2", "ca2"));
}

TEST_F(AwsSourcesTest, AProfileMayNameAProgramButNoRole) {
  variables_["AWS_CONFIG_FILE"] =
      Write("config", fmt::format("[profile p]\ns3 =\n  max_bandwidth = 1MB/s\n"
                                  "credential_process = \"cat\" \"{}\"\n"
                                  "[profile r]\nrole_arn = arn:x\naccess_key=A\nsecret_key=s\n",
                                  Write("printed", kRoleJson)));
  ASSERT_OK_AND_ASSIGN(const S3Credentials printed, LocalCredentials(host_, "p"));
  EXPECT_EQ(printed.access_key, "ROLE");
  EXPECT_EQ(printed.expires, std::chrono::hours(24));
  EXPECT_TRUE(printed.cacheable);
  EXPECT_THAT(LocalCredentials(host_, "r"),
              StatusIs(absl::StatusCode::kInvalidArgument, HasSubstr("role_arn")));
}

TEST_F(AwsSourcesTest, WebIdentitySendsTheTokenAndReportsARefusal) {
  variables_["AWS_ENDPOINT_URL_STS"] = "https://sts.invalid/";
  EXPECT_THAT(WebIdentityCredentials(host_, "r"), StatusIs(absl::StatusCode::kFailedPrecondition));
  variables_["AWS_ROLE_ARN"] = "arn:a/b";
  variables_["AWS_WEB_IDENTITY_TOKEN_FILE"] = Write("token", "j+w.t\n");
  responses_["https://sts.invalid/"] = {
      400, "<ErrorResponse><Error><Code>ExpiredTokenException</Code></Error></ErrorResponse>"};
  EXPECT_THAT(WebIdentityCredentials(host_, "r"),
              StatusIs(absl::StatusCode::kPermissionDenied, HasSubstr("ExpiredTokenException")));
  EXPECT_EQ(requests_.at(0).body,
            "Action=AssumeRoleWithWebIdentity&RoleArn=arn%3Aa%2Fb&RoleSessionName=engram-keeper&"
            "Version=2011-06-15&WebIdentityToken=j%2Bw.t");
}

TEST_F(AwsSourcesTest, AContainersTokenIsNotSentAcrossTheNetworkInTheClear) {
  variables_["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = "secret";
  for (const char* url : {"", "http://agent.invalid/", "http://127.0.0.1.invalid/",
                          "http://127.0.0.1:1@agent.invalid/"}) {
    variables_["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = url;
    EXPECT_THAT(ContainerCredentials(host_), StatusIs(absl::StatusCode::kFailedPrecondition));
  }
  EXPECT_TRUE(requests_.empty());
  variables_["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = "http://127.0.0.1:1/c";
  responses_["http://127.0.0.1:1/c"] = {200, kRoleJson};
  EXPECT_EQ(ContainerCredentials(host_).value().session_token.view(), "t");
  EXPECT_THAT(requests_.at(0).headers, ElementsAre("authorization: secret"));
}

TEST_F(AwsSourcesTest, TheMetadataServiceCanBeForbidden) {
  variables_["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = "http://127.0.0.1:1";
  variables_["AWS_EC2_METADATA_DISABLED"] = "true";
  EXPECT_THAT(InstanceCredentials(host_), StatusIs(absl::StatusCode::kFailedPrecondition));
  EXPECT_TRUE(requests_.empty());
}

class CredentialsCacheTest : public testing::Test {
 protected:
  std::string Key() {
    const auto credentials = cache_.Get();
    return credentials.ok() ? (*credentials)->access_key : "none";
  }

  ManualClock clock_;
  int asked_ = 0;
  bool down_ = false;
  S3CredentialsCache cache_{clock_, [this]() -> absl::StatusOr<S3Credentials> {
                              ++asked_;
                              if (down_) return absl::UnavailableError("down");
                              return S3Credentials{.access_key = std::to_string(asked_),
                                                   .expires = clock_.Wall() + minutes(60),
                                                   .cacheable = true};
                            }};
};

TEST_F(CredentialsCacheTest, RefreshesShortlyBeforeTheyExpire) {
  EXPECT_EQ(Key(), "1");
  clock_.Advance(minutes(54));
  EXPECT_EQ(Key(), "1");
  clock_.Advance(minutes(2));
  EXPECT_EQ(Key(), "2");
}

TEST_F(CredentialsCacheTest, OutlastsASourceThatIsDownUntilTheyExpire) {
  EXPECT_EQ(Key(), "1");
  down_ = true;
  clock_.Advance(minutes(56));
  EXPECT_EQ(Key(), "1");
  EXPECT_EQ(Key(), "1");
  EXPECT_EQ(asked_, 2);
  clock_.Advance(minutes(4));
  EXPECT_EQ(Key(), "none");
}

TEST_F(CredentialsCacheTest, RenewsWhatWasRejectedButNotAtEveryRefusal) {
  const auto first = cache_.Get().value();
  EXPECT_EQ(cache_.Renew(*first), nullptr);
  clock_.Advance(seconds(10));
  ASSERT_NE(cache_.Renew(*first), nullptr);
  EXPECT_EQ(cache_.Renew(*first)->access_key, "2");
  EXPECT_EQ(asked_, 2);
}

}  // namespace
}  // namespace stores
