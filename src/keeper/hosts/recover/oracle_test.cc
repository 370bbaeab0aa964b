// Identify() and Decide() on random clusters, seen through faulty observations, against the truth.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <random>
#include <string>
#include <variant>
#include <vector>

#include "recover/endpoints.h"
#include "recover/plan.h"

namespace recover {
namespace {

enum class Truth {
  kRuns,
  kCutOff,
  kStopped,
  kCrashes,
  kWipedHost,
  kWipedData,
  kFounder,   // was wiped, and takes writes alone under the cluster's id
  kRestored,  // was restored alone, and takes writes
};
enum class Fault {
  kNone,
  kUnreachable,
  kNoResponse,
  kReadTimesOut,
  kMisparsed,        // the data directory; the process shows the right one
  kMisparsedUnseen,  // and the process cannot be inspected
  kMisparsedMute,    // and it does not respond either
};
constexpr int64_t kBackedUp = 90, kAcknowledged = 100;

class World {
 public:
  explicit World(uint64_t seed) {
    std::mt19937_64 random(seed);
    const uint64_t size = 1 + 2 * (random() % 3);
    seen_.known = {
        .timeline = "t", .cluster_id = 7, .cluster_ids = {7}, .revision = kBackedUp, .keys = 50};
    for (uint64_t i = 0; i < size; ++i) {
      truths_.push_back(random() % 2 == 0 ? Truth::kRuns : static_cast<Truth>(random() % 8));
      if (size == 1 && truths_[0] == Truth::kCutOff) truths_[0] = Truth::kRuns;
      faults_.push_back(random() % 3 > 0 ? Fault::kNone : static_cast<Fault>(random() % 7));
      const std::string url = fmt::format("https://{}:2380", Address(i));
      seen_.known.members.push_back({.id = i + 1,
                                     .name = fmt::format("m{}", i),
                                     .peer_urls = {url},
                                     .client_urls = {Address(i)}});
      const std::string settings = fmt::format(
          "ETCD_NAME=m{}\nETCD_DATA_DIR=/d\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n", i, url);
      const FileSet files = {{kUnitSettings, File{.content = settings}}};
      seen_.known.bundles.push_back({.files = files, .setup = SetupOf(files)});
    }
    for (size_t i = 0; i < size; ++i) {
      const int64_t founded_to = size > 1 && random() % 2 == 0 ? 500 : 5;
      Distort(faults_[i], &(seen_.hosts[Address(i)] = HostAsItIs(i, founded_to)));
    }
  }

  static std::string Address(size_t i) { return fmt::format("10.0.0.{}", i + 1); }
  const Observations& seen() const { return seen_; }
  Truth truth(size_t i) const { return truths_[i]; }
  bool Has(Truth truth) const { return std::ranges::count(truths_, truth) > 0; }
  bool HasQuorum() const {
    return 2 * std::ranges::count(truths_, Truth::kRuns) > std::ssize(truths_);
  }
  bool SeenClearly() const {
    return std::ranges::count(faults_, Fault::kNone) == std::ssize(faults_);
  }

 private:
  Host HostAsItIs(size_t i, int64_t founded_to) const {
    const Truth is = truths_[i];
    Host host{{.addresses = {Address(i)}}};
    if (is == Truth::kWipedHost) return host;
    host.files = seen_.known.bundles[i].files;
    host.supervised = is != Truth::kStopped;
    if (is == Truth::kWipedData) return host;
    host.has_data = true;
    host.db_bytes = 1;
    if (is == Truth::kStopped || is == Truth::kCrashes) return host;
    host.running = host.inspected = true;
    Response response{.cluster_id = 7,
                      .member_id = i + 1,
                      .revision = kAcknowledged,
                      .quorum = is == Truth::kRuns && HasQuorum(),
                      .keys = 50,
                      .members = seen_.known.members};
    if (is == Truth::kFounder || is == Truth::kRestored) {
      response.quorum = true;
      response.members = {seen_.known.members[i]};
      response.revision = is == Truth::kFounder ? founded_to : 1'000'000;
      if (is == Truth::kFounder) response.keys = 3;
      if (is == Truth::kRestored)
        response.cluster_id = response.member_id = response.members[0].id = 100 + i;
    }
    host.response = response;
    return host;
  }

  static void Distort(Fault fault, Host* host) {
    if (fault == Fault::kUnreachable)
      *host = Host{{.reached = absl::UnavailableError("timed out")}};
    if (!host->response.has_value()) return;
    if (fault == Fault::kReadTimesOut) host->response->quorum = false;
    if (fault == Fault::kNoResponse || fault == Fault::kMisparsedMute) host->response.reset();
    if (fault < Fault::kMisparsed) return;
    host->has_data = false;
    host->db_bytes = 0;
    host->inspected = fault == Fault::kMisparsed;
    if (host->inspected) host->mismatch = "its server uses another directory";
  }

  std::vector<Truth> truths_;
  std::vector<Fault> faults_;
  Observations seen_;
};

void CheckView(const World& world) {
  if (!world.HasQuorum() || !world.SeenClearly()) return;
  const capture::ClusterView view = ViewOf(world.seen(), RosterOf(world.seen(), {}));
  EXPECT_EQ(std::holds_alternative<capture::Ambiguous>(view.state), world.Has(Truth::kRestored));
  for (const capture::MemberState& member : view.members) {
    EXPECT_EQ(member.quorum.ok(),
              member.cluster_id == 7 && world.truth(member.member_id - 1) == Truth::kRuns);
  }
}

void CheckPlanAgainst(const World& world, const Request& request, const Plan& plan) {
  for (size_t i = 0; i < plan.members.size(); ++i) {
    const Member& member = plan.members[i];
    SCOPED_TRACE(member.seat.name + " " + member.found);
    const Truth truth = world.truth(i);
    if (member.treatment == Treatment::kKeep) continue;
    // The gate for survivors names the data that it does not use.
    const bool judged = member.treatment == Treatment::kRestore && member.may_be_newest;
    if (request.to.empty()) {
      EXPECT_FALSE(truth == Truth::kRuns && world.HasQuorum()) << "a serving member is changed";
      EXPECT_TRUE(truth != Truth::kRestored || judged) << "a restored cluster is given up unasked";
    }
    if (truth == Truth::kFounder || truth == Truth::kRestored) {
      EXPECT_TRUE(judged || LossText(plan.journal).find(member.seat.name) != std::string::npos)
          << "its writes are discarded in silence";
    } else if (member.treatment == Treatment::kRestore && truth < Truth::kWipedHost) {
      EXPECT_TRUE(member.may_be_newest) << "its writes since the backup are not looked at";
    }
  }
}

TEST(Oracle, NoPlanHarmsAHealthyMajorityOrDiscardsWritesInSilence) {
  constexpr uint64_t kWorlds = 2000;
  const char* const given = std::getenv("ENGRAM_SEED");
  const uint64_t first = given != nullptr ? std::strtoull(given, nullptr, 10) : 1;
  std::map<Action, int> planned;
  for (uint64_t seed = first; seed < first + kWorlds && !HasFailure(); ++seed) {
    SCOPED_TRACE(fmt::format("ENGRAM_SEED={}", seed));
    const World world(seed);
    CheckView(world);
    const Request request{
        .to = seed % 4 == 0 ? "latest" : "", .now = std::chrono::hours(1), .token = "new"};
    const absl::StatusOr<Plan> plan = Decide(world.seen(), request);
    if (plan.ok()) {
      CheckPlanAgainst(world, request, *plan);
      ++planned[plan->journal.action];
    } else if (world.SeenClearly() && world.HasQuorum()) {
      EXPECT_TRUE(world.Has(Truth::kCutOff) || world.Has(Truth::kRestored)) << plan.status();
    }
  }
  for (const Action action : {Action::kNothing, Action::kRepair, Action::kRestore})
    EXPECT_GT(planned[action], 50) << "refusing everything would pass";
}

// Only a host shows whether a member that is down has its data.
TEST(Oracle, TheEndpointsAloneGiveTheSamePlanUnlessAMemberIsDownWithItsData) {
  const auto treatments = [](const Observations& seen) {
    const Plan plan = Decide(seen, {}).value_or(Plan());
    std::vector<Treatment> all(plan.members.size());
    std::ranges::transform(plan.members, all.begin(), &Member::treatment);
    return all;
  };
  int compared = 0;
  for (uint64_t seed = 1; seed <= 2000 && !HasFailure(); ++seed) {
    const World world(seed);
    if (!world.SeenClearly() || world.Has(Truth::kStopped) || world.Has(Truth::kCrashes)) continue;
    Observations seen = world.seen();
    std::vector<std::string> silent;
    for (auto& [address, host] : seen.hosts) {
      if (host.response)
        host.response->keys.reset();  // a survey does not count them
      else
        silent.push_back(address);
    }
    capture::ClusterView view = ViewOf(seen, RosterOf(seen, {}));
    for (capture::MemberState& member : view.members)
      member.leader = seen.hosts.at(member.endpoint).response->quorum ? 1 : 0;
    EXPECT_EQ(treatments(ObserveEndpoints(seen.known, view, silent)), treatments(seen))
        << "seed " << seed;
    ++compared;
  }
  EXPECT_GT(compared, 400);
}

}  // namespace
}  // namespace recover
