// Observations of a cluster that a test can damage. For test code only; not thread-safe.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "recover/plan.h"

namespace recover {

using enum Treatment;

inline constexpr char kManifest[] = "/etc/kubernetes/manifests/etcd.yaml";

inline std::string AddressOf(uint64_t number) { return fmt::format("10.0.0.{}", number); }
inline std::string PeerUrlOf(uint64_t number) {
  return fmt::format("https://{}:2380", AddressOf(number));
}

inline FileSet FilesOfMember(uint64_t number) {
  const std::string pod = fmt::format(
      "kind: Pod\nspec:\n  containers:\n  - command:\n    - etcd\n    - --name=m{}\n"
      "    - --data-dir=/var/lib/etcd\n    - --initial-advertise-peer-urls={}\n",
      number, PeerUrlOf(number));
  return {{kManifest, File{.content = pod}}};
}

inline catalog::Member Voter(uint64_t number) {
  return {.id = number, .name = fmt::format("m{}", number), .peer_urls = {PeerUrlOf(number)}};
}

inline catalog::Member Learner(uint64_t number) {
  catalog::Member member = Voter(number);
  member.learner = true;
  return member;
}

inline std::vector<catalog::Member> Voters(const std::vector<uint64_t>& numbers) {
  std::vector<catalog::Member> members;
  for (const uint64_t number : numbers) members.push_back(Voter(number));
  return members;
}

inline std::vector<Seat> Seats(const std::vector<uint64_t>& numbers) {
  std::vector<Seat> seats;
  for (const uint64_t number : numbers) seats.push_back(SeatOf(Voter(number)));
  return seats;
}

// Such as "m1 m2".
inline std::string SeatNames(const std::vector<Seat>& seats) {
  std::string names;
  for (const Seat& seat : seats) names += (names.empty() ? "" : " ") + seat.name;
  return names;
}

// Three healthy members at revision 100, whose backups have revision 90.
class DecideTest : public testing::Test {
 protected:
  using Phase = Journal::Phase;
  static constexpr catalog::Time kNow = std::chrono::hours(1000);
  static constexpr base::Duration kInstant{1};

  DecideTest() { Reset(); }

  void Reset(uint64_t size = 3) {
    request_ = {.now = kNow, .token = "new"};
    seen_ = {};
    seen_.known = {
        .timeline = "t", .cluster_id = 7, .cluster_ids = {7}, .revision = 90, .keys = 50};
    for (uint64_t i = 1; i <= size; ++i) {
      seen_.known.members.push_back(Voter(i));
      seen_.known.bundles.push_back(
          {.files = FilesOfMember(i), .setup = SetupOf(FilesOfMember(i))});
    }
    for (uint64_t i = 1; i <= size; ++i) {
      host(i) = Host{{.addresses = {AddressOf(i)},
                      .files = FilesOfMember(i),
                      .has_data = true,
                      .running = true,
                      .supervised = true,
                      .response = Response{.cluster_id = 7,
                                           .member_id = i,
                                           .revision = 100,
                                           .quorum = true,
                                           .members = seen_.known.members}}};
    }
  }

  Host& host(uint64_t number) { return seen_.hosts[AddressOf(number)]; }
  void Wipe(uint64_t number) { host(number) = Host{{.addresses = {AddressOf(number)}}}; }
  void HoldManifest(uint64_t number) {
    host(number).files = {{HeldPath(kManifest), FilesOfMember(number).at(kManifest)}};
  }
  void Stop(uint64_t number) {
    HoldManifest(number);
    Crash(number);
  }
  void Crash(uint64_t number) {
    host(number).running = false;
    Silence(number);
  }
  void Silence(uint64_t number) { host(number).response.reset(); }
  void SilenceAll() {
    for (auto& [destination, one] : seen_.hosts) one.response.reset();
  }
  void CutOff(uint64_t number) { host(number).response->quorum = false; }
  // Sets the list of each member that responds.
  void List(const std::vector<catalog::Member>& members) {
    for (auto& [destination, one] : seen_.hosts) {
      if (one.response) one.response->members = members;
    }
  }
  // As a first member does that starts without its data.
  void FoundEmptyCluster() {
    host(1).response = Response{.cluster_id = 7,
                                .member_id = 1,
                                .revision = 1,
                                .quorum = true,
                                .keys = 0,
                                .members = {seen_.known.members.front()}};
  }

  // Leaves the journal of an earlier run on the second host.
  Journal& Attempt(Action action, Phase phase = Phase::kBegun) {
    return host(2).journal.emplace(Journal{.generation = 1,
                                           .phase = phase,
                                           .action = action,
                                           .token = "old",
                                           .began = kNow - std::chrono::minutes(1),
                                           .written = kNow,
                                           .replaces = "t",
                                           .cluster_id = 7,
                                           .member_ids = {1, 2, 3},
                                           .seats = Seats({1, 2, 3})});
  }
  // The same of a run that has put cluster 9 on the hosts. The stores have no backup of that.
  Journal& NewCluster(Action action, Phase phase) {
    for (auto& [destination, one] : seen_.hosts) {
      one.restored = "old";
      if (one.response) one.response->cluster_id = 9;
    }
    Journal& journal = Attempt(action, phase);
    journal.cluster_id = 9;
    return journal;
  }

  std::vector<Treatment> Treatments() {
    const absl::StatusOr<Plan> plan = Decide(seen_, request_);
    EXPECT_TRUE(plan.ok()) << plan.status();
    plan_ = plan.value_or(Plan());
    std::vector<Treatment> all;
    all.reserve(plan_.members.size());
    for (const Member& member : plan_.members) all.push_back(member.treatment);
    return all;
  }
  const Plan& Planned() {
    Treatments();
    return plan_;
  }
  testing::AssertionResult Refuses(const std::string& text,
                                   absl::StatusCode code = absl::StatusCode::kAlreadyExists) {
    const absl::Status status = Decide(seen_, request_).status();
    if (status.code() == code && status.ToString().find(text) != std::string::npos)
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << status.ToString();
  }
  absl::StatusCode Refusal() { return Decide(seen_, request_).status().code(); }

  Observations seen_;
  Request request_;
  Plan plan_;
};

}  // namespace recover
