#include "member/join.h"

#include <map>

#include "base/testing.h"

namespace member {
namespace {

using ::testing::HasSubstr;

// Answers from a table: url + path -> answer.
class TableTransport final : public peer::Transport {
 public:
  void Send(std::vector<raft::Message>) override {}
  absl::StatusOr<peer::Answer> Ask(const std::string& url, const peer::Question& question,
                                   base::Duration timeout) override {
    if (url == frozen) waited += timeout;
    if (timeout < latency || url == frozen) return absl::DeadlineExceededError("i/o timeout");
    const auto it = table.find(url + question.path);
    if (it == table.end()) return absl::UnavailableError("connection refused");
    return it->second;
  }
  std::map<std::string, peer::Answer> table;
  base::Duration latency{};
  std::string frozen;       // a URL
  base::Duration waited{};  // for that one
};

class JoinTest : public ::testing::Test {
 protected:
  JoinTest() {
    options.name = "b";
    options.initial_cluster = {{"a", {"http://a:1"}}, {"b", {"http://b:1", "http://b:2"}}};
    options.join_existing = true;
    Members(
        R"([{"id":906894248056116548,"peerURLs":["http://a:1"],"name":"a","clientURLs":["http://a:9"]},)"
        R"({"id":5,"peerURLs":["http://b:2","http://b:1"],"isLearner":true}])");
    Version("3.7.0");
  }
  void Members(std::string json, const std::string& url = "http://a:1",
               const char* cluster_id = "c1") {
    transport.table[url + "/members"] = {
        .status = 200, .cluster_id = cluster_id, .body = std::move(json)};
  }
  void Version(std::string_view cluster, const std::string& url = "http://a:1") {
    transport.table[url + "/version"] = {
        .status = 200,
        .body = R"({"etcdserver":"3.7.3","etcdcluster":")" + std::string(cluster) + R"("})"};
  }
  void AddThirdMember() {
    options.initial_cluster["c"] = {"http://c:1"};
    Members(R"([{"id":1,"peerURLs":["http://a:1"]},{"id":2,"peerURLs":["http://c:1"]},)"
            R"({"id":5,"peerURLs":["http://b:1","http://b:2"]}])");
  }
  std::string Error() {
    const auto joined = JoinCluster(options, transport);
    EXPECT_FALSE(joined.ok());
    return std::string(joined.status().message());
  }

  TableTransport transport;
  MemberOptions options;
};

TEST_F(JoinTest, TakesItsIdFromTheOthers) {
  const auto joined = JoinCluster(options, transport);
  ASSERT_OK(joined);
  EXPECT_EQ(joined->member_id, 5u);
  EXPECT_EQ(joined->cluster_id, 0xc1u);
  ASSERT_EQ(joined->others.size(), 1u);
  EXPECT_EQ(joined->others[0].id, 906894248056116548u);
}

TEST_F(JoinTest, IsRefusedWithReasons) {
  Members(R"([{"id":1,"peerURLs":["http://a:1"]}])");
  EXPECT_THAT(Error(), HasSubstr("member count is unequal"));
  Members(R"([{"id":1,"peerURLs":["http://a:1"]},{"id":2,"peerURLs":["http://x:1"]}])");
  EXPECT_THAT(Error(), HasSubstr("unmatched member while checking PeerURLs"));
  Members(R"([{"id":1,"peerURLs":["http://a:1"],"isLearner":true},)"
          R"({"id":5,"peerURLs":["http://b:1","http://b:2"],"isLearner":true}])");
  EXPECT_THAT(Error(), HasSubstr("too many learner members in cluster"));
  for (const char* garbage : {"", "{}", "[1]", R"([{"id":"x"}])", "["}) {
    Members(garbage);
    EXPECT_THAT(Error(), HasSubstr("could not retrieve cluster information from the given URLs"));
  }
  transport.table.clear();
  EXPECT_THAT(Error(), HasSubstr("could not retrieve cluster information from the given URLs"));
  options.name = "c";
  EXPECT_THAT(Error(), HasSubstr("couldn't find local name \"c\""));
}

TEST_F(JoinTest, NeedsACompatibleClusterVersion) {
  for (const char* version : {"3.8.0", "2.3.0", "not_decided", "x"}) {
    Version(version);
    EXPECT_EQ(Error(), "incompatible with current running cluster") << version;
  }
  Version("3.6.0");
  EXPECT_OK(JoinCluster(options, transport));
  transport.table.erase("http://a:1/version");
  EXPECT_THAT(Error(), HasSubstr("no member tells its version"));
}

TEST_F(JoinTest, WaitsForSlowPeers) {
  transport.latency = std::chrono::milliseconds(1200);
  EXPECT_OK(JoinCluster(options, transport));
  EXPECT_FALSE(CheckNotBootstrapped(options, 906894248056116548U, transport).ok());
}

TEST_F(JoinTest, HardlyWaitsForAFrozenPeerOnceAnotherHasResponded) {
  options.initial_cluster["c"] = {transport.frozen = "http://c:1"};
  Members(R"([{"id":1,"peerURLs":["http://c:1"]},{"id":2,"peerURLs":["http://a:1"]},)"
          R"({"id":5,"peerURLs":["http://b:1","http://b:2"]}])");
  transport.table["http://a:1/downgrade/enabled"] = {.status = 200, .body = "false"};
  EXPECT_OK(JoinCluster(options, transport));
  EXPECT_LT(transport.waited, std::chrono::seconds(1));
}

TEST_F(JoinTest, AMemberThatServedOnceDoesNotJoinAgain) {
  Members(
      R"([{"id":1,"peerURLs":["http://a:1"]},)"
      R"({"id":5,"peerURLs":["http://b:1","http://b:2"],"name":"b","clientURLs":["http://b:9"]}])");
  EXPECT_THAT(Error(), HasSubstr("member 5 has already been bootstrapped"));
}

TEST_F(JoinTest, APeerThatIsBehindDoesNotVouchForAFirstStart) {
  options.initial_cluster["c"] = {"http://c:1"};
  transport.table["http://c:1/members"] = {
      .status = 200,
      .cluster_id = "c1",
      .body = R"([{"id":5,"peerURLs":["http://b:1"],"name":"b","clientURLs":["http://b:9"]}])"};
  EXPECT_FALSE(CheckNotBootstrapped(options, 5, transport).ok());
}

TEST_F(JoinTest, IsRefusedDuringADowngrade) {
  transport.table["http://a:1/downgrade/enabled"] = {.status = 200, .body = "true"};
  for (const char* version : {"3.7.0", "3.6.0"}) {
    Version(version);
    EXPECT_THAT(Error(), HasSubstr("a downgrade is in progress")) << version;
  }
  transport.table["http://a:1/downgrade/enabled"].body = "false";
  EXPECT_OK(JoinCluster(options, transport));
}

TEST_F(JoinTest, ResolvesOnlyTheUrlsThatDifferAsText) {
  Members(R"([{"id":5,"peerURLs":["http://alias:1"]},{"id":9,"peerURLs":["http://a:1"]}])");
  int calls = 0;
  options.same_urls = [&calls](const auto&, const auto&) { return ++calls > 0; };
  const auto joined = JoinCluster(options, transport);
  ASSERT_OK(joined);
  EXPECT_EQ(joined->member_id, 5U);
  EXPECT_EQ(calls, 1);
}

TEST_F(JoinTest, AMemberThatServedOnceDoesNotStartFromNothing) {
  EXPECT_OK(CheckNotBootstrapped(options, 5, transport));
  EXPECT_THAT(CheckNotBootstrapped(options, 906894248056116548u, transport),
              base::StatusIs(absl::StatusCode::kFailedPrecondition,
                             HasSubstr("member c95ef83803ad544 has already been bootstrapped")));
  transport.table.clear();
  EXPECT_OK(CheckNotBootstrapped(options, 5, transport));
}

TEST_F(JoinTest, OnlyTheSameMemberAtItsRecordedUrlStopsARestart) {
  const cluster::Member a{.id = 906894248056116548U, .peer_urls = {"http://a:1"}};
  options.peer_urls = {"http://elsewhere:1"};
  EXPECT_FALSE(CheckNotRunningElsewhere(options, a, 0xc1, transport).ok());
  EXPECT_OK(CheckNotRunningElsewhere(options, a, 0xc2, transport));
  EXPECT_OK(
      CheckNotRunningElsewhere(options, {.id = 5, .peer_urls = a.peer_urls}, 0xc1, transport));
  options.peer_urls = a.peer_urls;
  EXPECT_OK(CheckNotRunningElsewhere(options, a, 0xc1, transport));
}

TEST_F(JoinTest, TheFirstOtherMemberByUrlThatRespondsNamesTheCluster) {
  options.initial_cluster["a"] = {"http://z:1", "http://y:1", "http://x:1"};
  const std::string members = R"([{"id":1,"peerURLs":["http://x:1","http://y:1","http://z:1"]},)"
                              R"({"id":5,"peerURLs":["http://b:1","http://b:2"]}])";
  Members(members, "http://b:1", "c2");
  Members(members, "http://y:1", "c3");
  Members(members, "http://z:1", "c4");
  Version("3.7.0", "http://y:1");
  options.max_learners = 0;
  ASSERT_OK_AND_ASSIGN(const JoinedCluster joined, JoinCluster(options, transport));
  EXPECT_EQ(joined.cluster_id, 0xc3U);
}

TEST_F(JoinTest, NoNameIsGivenToTwoMembers) {
  Members(R"([{"id":1,"peerURLs":["http://a:1"]},{"id":2,"peerURLs":["http://a:1"]}])");
  EXPECT_EQ(
      Error(),
      R"(error validating peerURLs {ClusterID:c1 Members:[{"id":1,"peerURLs":["http://a:1"]} )"
      R"({"id":2,"peerURLs":["http://a:1"]}] RemovedMemberIDs:[]}: )"
      "unmatched member while checking PeerURLs (\"http://a:1\")");
}

TEST_F(JoinTest, NoMemberIsGivenTwoNames) {
  Members(R"([{"id":9,"peerURLs":["http://a:1"]},{"id":5,"peerURLs":["http://alias:1"]}])");
  options.same_urls = [](const auto&, const auto&) { return true; };
  ASSERT_OK_AND_ASSIGN(const JoinedCluster joined, JoinCluster(options, transport));
  EXPECT_EQ(joined.member_id, 5U);
}

TEST_F(JoinTest, DoesNotTakeTheIdZero) {
  Members(
      R"([{"id":1,"peerURLs":["http://a:1"]},{"id":0,"peerURLs":["http://b:1","http://b:2"]}])");
  EXPECT_THAT(Error(), HasSubstr("unmatched member"));
}

TEST_F(JoinTest, NeedsAVersionOfItsOwn) {
  options.version = "next";
  EXPECT_EQ(JoinCluster(options, transport).status(), cluster::ParseVersion("next").status());
}

TEST_F(JoinTest, EveryDecidedClusterVersionMustFit) {
  AddThirdMember();
  const struct {
    std::string_view of_a, of_c;  // empty: no response
    bool joins;
  } cases[] = {{"3.0.0", "3.7.9", true},
               {"3.7.0", "3.8.0", false},
               {"3.8.0", "3.7.0", false},
               {"not_decided", "3.7.0", true},
               {"3.7.0", "not_decided", true},
               {"", "3.7.0", true},
               {"3.7.0", "", true}};
  for (const auto& c : cases) {
    Version(c.of_a);
    Version(c.of_c, "http://c:1");
    if (c.of_a.empty()) transport.table.erase("http://a:1/version");
    if (c.of_c.empty()) transport.table.erase("http://c:1/version");
    EXPECT_EQ(JoinCluster(options, transport).ok(), c.joins) << c.of_a << ", " << c.of_c;
  }
}

TEST_F(JoinTest, TheFirstResponseAboutADowngradeDecidesWhichVersionMayJoin) {
  AddThirdMember();
  options.version = "3.6.5";
  transport.table["http://a:1/downgrade/enabled"] = {.status = 500, .body = "false"};
  transport.table["http://c:1/downgrade/enabled"] = {.status = 200, .body = "true"};
  EXPECT_OK(JoinCluster(options, transport));
  transport.table["http://a:1/downgrade/enabled"].status = 200;
  EXPECT_EQ(Error(), "incompatible with current running cluster");
}

TEST_F(JoinTest, ARunningCopyIsFoundAtAnyRecordedUrl) {
  const cluster::Member self{.id = 5, .peer_urls = {"http://b:0", "http://b:1", "http://b:2"}};
  options.peer_urls = {"http://b:0"};
  EXPECT_OK(CheckNotRunningElsewhere(options, self, 0xc1, transport));
  transport.table["http://b:2/members"] = transport.table["http://a:1/members"];
  EXPECT_THAT(CheckNotRunningElsewhere(options, self, 0xc1, transport),
              base::StatusIs(absl::StatusCode::kFailedPrecondition,
                             HasSubstr("member 5 is already running at http://b:2")));
}

TEST_F(JoinTest, AnotherMemberAtItsRecordedUrlIsNoCopy) {
  const cluster::Member self{.id = 5, .peer_urls = {"http://b:1"}};
  options.peer_urls = {"http://a:1"};
  transport.table["http://b:1/members"] = transport.table["http://a:1/members"];
  peer::Answer& stream = transport.table["http://b:1/raft/stream/message/5"];
  stream = {.status = 404, .body = "error sender not found\n"};
  EXPECT_FALSE(CheckNotRunningElsewhere(options, self, 0xc1, transport).ok());
  stream = {.status = 412, .body = "to field mismatch\n"};
  EXPECT_OK(CheckNotRunningElsewhere(options, self, 0xc1, transport));
}

TEST_F(JoinTest, OnlyAPeerOfTheSameClusterThatSawItServeStopsARestoredMember) {
  cluster::Membership::View view;
  view.members[5].peer_urls = {"http://b:1"};
  view.members[6].peer_urls = {"http://down:1", "http://a:1", "http://c:1"};
  const std::string served = R"([{"id":5,"clientURLs":["http://b:9"]}])";
  Members(served, "http://b:1");
  Members(served, "http://c:1", "c2");
  EXPECT_OK(CheckNotRestoredAlone(options, view, 5, 0xc1, transport));
  Members(served, "http://c:1");
  EXPECT_THAT(CheckNotRestoredAlone(options, view, 5, 0xc1, transport),
              base::StatusIs(absl::StatusCode::kFailedPrecondition,
                             HasSubstr("the member at http://c:1 was not restored")));
}

}  // namespace
}  // namespace member
