#include "capture/membership.h"

#include "base/testing.h"
#include "capture/quorum.h"

namespace capture {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using Ids = std::vector<uint64_t>;

std::string UrlOfMember(uint64_t id) { return "http://m" + std::to_string(id); }

std::vector<catalog::Member> ListOf(const Ids& ids) {
  std::vector<catalog::Member> members;
  for (const uint64_t id : ids) members.push_back({.id = id, .client_urls = {UrlOfMember(id)}});
  return members;
}

HistoryMark KnownWith(const Ids& ids) {
  return {.cluster_id = 7, .revision = 100, .members = ListOf(ids)};
}

MemberState Serving(uint64_t id, const Ids& lists, int64_t revision = 100) {
  return {.endpoint = UrlOfMember(id),
          .cluster_id = 7,
          .member_id = id,
          .revision = revision,
          .members = ListOf(lists),
          .quorum = absl::OkStatus()};
}

MemberState Surviving(MemberState member) {
  member.quorum = absl::UnavailableError("etcdserver: no leader");
  return member;
}

MemberState Advertised(MemberState member) {
  member.configured = false;
  return member;
}

MemberState Restored(MemberState member) {
  member.cluster_id = 8;
  return member;
}

// The members that may still be read.
Ids Counted(const HistoryMark& known, std::vector<MemberState> members) {
  members = Identify(known, members).members;
  Ids ids;
  for (const MemberState& member : members) {
    if (member.quorum.ok() || IsSurvivor(member)) ids.push_back(member.member_id);
  }
  return ids;
}

TEST(Identify, PassesOverAWipedFirstMemberWhateverIsKnown) {
  const HistoryMark without_members{.cluster_id = 7, .revision = 100};
  for (const HistoryMark& known :
       {HistoryMark(), without_members, KnownWith({1}), KnownWith({1, 2, 3}), KnownWith({2, 3})}) {
    for (const int64_t revision : {1, 5000}) {
      const MemberState wiped = Serving(1, {1}, revision);
      for (const Ids& real : {Ids{2, 3}, Ids{1, 2, 3}}) {
        EXPECT_THAT(Counted(known, {wiped, Serving(2, real), Serving(3, real)}), ElementsAre(2, 3));
        EXPECT_THAT(Counted(known, {wiped, Surviving(Serving(2, real))}), ElementsAre(2));
      }
    }
  }
}

TEST(Identify, PrefersTheKnownVotersToALargerClusterThatTheWipedMemberGrew) {
  EXPECT_THAT(Counted(KnownWith({2, 3}), {Serving(1, {1, 8, 9}, 5000), Serving(2, {2, 3})}),
              ElementsAre(2));
  EXPECT_THAT(Counted(KnownWith({2}), {Serving(1, {1}, 5000), Serving(2, {2})}), ElementsAre(2));
}

TEST(Identify, FollowsSuccessorsThatWereNeverSeen) {
  const MemberState cut_off = Surviving(Serving(3, {1, 2, 3}));
  EXPECT_THAT(Counted(KnownWith({1, 2, 3}), {cut_off, Serving(4, {4, 5, 6}, 200)}),
              testing::Contains(4));
  EXPECT_THAT(Counted(KnownWith({1, 2, 3}), {Serving(1, {1}, 200)}), ElementsAre(1));
}

TEST(Identify, LetsKnownVotersStandInForTheOnlyEndpoint) {
  const HistoryMark known = KnownWith({1, 2, 3});
  const std::vector<MemberState> configured = {Serving(1, {1}, 1)};
  EXPECT_TRUE(IsInDoubt(known, configured));
  EXPECT_THAT(UrlsOfOtherVoters(known, configured, false), ElementsAre("http://m2", "http://m3"));
  EXPECT_THAT(UrlsOfOtherVoters(known, configured, /*tls_only=*/true), IsEmpty());
  EXPECT_THAT(Counted(known, {configured[0], Advertised(Serving(2, {2, 3}))}), ElementsAre(2));

  EXPECT_FALSE(IsInDoubt(known, {Serving(2, {2, 3})}));
  EXPECT_THAT(Counted(known, {configured[0], Advertised(Restored(Serving(2, {2, 3})))}),
              ElementsAre(1))
      << "another cluster has taken the address";
}

TEST(Identify, RefusesACopyWhileTheOriginalHasAQuorum) {
  const MemberState copy = Restored(Serving(9, {9}, 5000));
  std::vector<MemberState> members = {copy, Advertised(Serving(1, {1}))};
  members = Identify(KnownWith({1}), members).members;
  EXPECT_THAT(HistoryOf(members), base::StatusIs(absl::StatusCode::kFailedPrecondition,
                                                 HasSubstr("still runs at http://m1")));

  members = {copy, Surviving(Serving(2, {1, 2, 3}))};
  members = Identify(KnownWith({1, 2, 3}), members).members;
  EXPECT_EQ(HistoryOf(members)->cluster_id, 8U) << "a survivor stops no recovery";
}

TEST(Identify, ReadsACorruptMemberOnlyIfThereIsNoOther) {
  MemberState corrupt = Serving(1, {1, 2, 3});
  corrupt.corrupt = true;
  EXPECT_THAT(Counted(KnownWith({1, 2, 3}), {corrupt, Serving(2, {1, 2, 3})}), ElementsAre(2));
  EXPECT_THAT(Counted(KnownWith({1, 2, 3}), {corrupt}), ElementsAre(1));
}

TEST(Identify, TellsCopiesOfAMemberFromItsAddressesByALaterRead) {
  MemberState other = Serving(1, {1}, 100);
  other.endpoint = "http://other";
  for (const int64_t later : {119, 120}) {
    other.later_revision = later;
    const ClusterView view = Identify(KnownWith({1}), {Serving(1, {1}, 120), other});
    EXPECT_EQ(std::holds_alternative<Ambiguous>(view.state), later < 120);
    EXPECT_EQ(HistoryOf(view.members)->split.empty(), later == 120);
  }
}

TEST(Advance, RemembersWhoLeftAndIgnoresTheListOfASurvivor) {
  HistoryMark mark = KnownWith({1, 2, 3});
  Advance(KnownWith({2, 3, 4}), &mark);
  Advance(MarkOf(Surviving(Serving(2, {2, 3}))), &mark);
  EXPECT_EQ(WhyAnotherHistory(mark, KnownWith({2, 4, 5})), "");
  EXPECT_THAT(WhyAnotherHistory(mark, KnownWith({1})), HasSubstr("member 1 had left"));
}

}  // namespace
}  // namespace capture
