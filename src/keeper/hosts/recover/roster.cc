#include "recover/roster.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <iterator>
#include <tuple>

#include "base/status.h"
#include "capture/membership.h"
#include "capture/quorum.h"

namespace recover {
namespace {

// For the clocks of two machines, and for an archive that was behind.
constexpr base::Duration kJournalSlack = std::chrono::minutes(10);

std::vector<uint64_t> VoterIds(const std::vector<catalog::Member>& members) {
  std::vector<uint64_t> ids;
  for (const catalog::Member& member : members) {
    if (!member.learner) ids.push_back(member.id);
  }
  return ids;
}

std::vector<catalog::Member> VotersWithIds(const std::vector<uint64_t>& ids) {
  std::vector<catalog::Member> voters;
  for (const uint64_t id : ids) voters.push_back({.id = id});
  return voters;
}

const Journal* NewestJournal(const Observations& seen) {
  const Journal* newest = nullptr;
  const auto rank = [](const Journal& one) { return std::tuple(one.generation, one.phase); };
  for (const auto& [destination, host] : seen.hosts) {
    if (host.journal && (newest == nullptr || rank(*host.journal) > rank(*newest))) {
      newest = &*host.journal;
    }
  }
  return newest;
}

// A journal may be years old, or be of a recovery that somebody undid by hand.
bool IsNewerThanStores(const Journal& journal, const Observations& seen) {
  const Known& known = seen.known;
  if (journal.cluster_id == known.cluster_id) {
    return journal.phase != Journal::Phase::kDone || journal.written > known.snapshot_time;
  }
  // While its data is in place nobody has undone it, whatever the hosts that it left behind do.
  const auto standing = std::ranges::count_if(seen.hosts, [&](const auto& host) {
    const std::optional<Response>& response = host.second.response;
    return response ? response->cluster_id == journal.cluster_id
                    : host.second.restored == journal.token;
  });
  if (standing > 0 && journal.phase == Journal::Phase::kDone && journal.replaces == known.timeline)
    return true;
  const Roster old{.cluster_id = known.cluster_id};
  const bool old_cluster_lives = std::ranges::any_of(seen.hosts, [&](const auto& host) {
    const std::optional<Response>& response = host.second.response;
    return response && response->quorum && old.Counts(known, *response);
  });
  const bool recent =
      2 * standing > std::ssize(journal.seats) || known.changed < journal.written + kJournalSlack;
  return journal.replaces == known.timeline && recent && !old_cluster_lives;
}

// The members as the cluster lists them, unless the newest snapshot has a newer list.
std::optional<std::vector<catalog::Member>> ListedMembers(const Observations& seen,
                                                          const Roster& roster) {
  const Known& known = seen.known;
  std::vector<capture::MemberState> candidates;
  for (const auto& [destination, host] : seen.hosts) {
    const std::optional<Response>& response = host.response;
    if (!response || response->learner || response->revision < known.snapshot_revision) continue;
    const bool succeeds = response->cluster_id == roster.cluster_id &&
                          MayBeSuccessors(known, response->members, response->revision) &&
                          2 * response->keys.value_or(known.keys) >= known.keys;
    if (succeeds || roster.Counts(known, *response))
      candidates.push_back(engine::AsMemberState(destination, *response));
  }
  const capture::ClusterView view = capture::Identify(
      {.cluster_id = roster.cluster_id, .members = VotersWithIds(roster.member_ids)},
      std::move(candidates));
  const auto now = capture::HistoryOf(view.members);
  return now.ok() ? std::optional(now->members) : std::nullopt;
}

// Of an attempt that was given up long ago, only a member that is still missing is worth finishing.
bool IsSuperseded(const Journal& journal, const Observations& seen, const Roster& of_stores) {
  if (journal.phase == Journal::Phase::kDone || !IsOutlived(journal, seen.known)) return false;
  return VoterIds(ListedMembers(seen, of_stores).value_or(seen.known.members)).size() >=
         journal.seats.size();
}

bool HasUrls(const std::vector<Seat>& seats, const std::vector<std::string>& peer_urls) {
  return std::ranges::any_of(seats,
                             [&](const Seat& seat) { return SameUrls(seat.peer_urls, peer_urls); });
}

void AddVoters(const std::vector<catalog::Member>& members, const std::vector<Seat>& except,
               std::vector<Seat>* seats) {
  for (const catalog::Member& member : members) {
    if (member.learner || member.peer_urls.empty()) continue;
    if (HasUrls(*seats, member.peer_urls) || HasUrls(except, member.peer_urls)) continue;
    seats->push_back(SeatOf(member));
  }
}

// Members that no snapshot or journal lists, but whose hosts have made a bundle since.
std::vector<Seat> LateSeats(const Known& known, const std::optional<Journal>& journal,
                            const std::vector<Seat>& listed) {
  const catalog::Time since =
      std::max(known.snapshot_time, journal ? journal->written : catalog::Time(0));
  std::vector<Seat> late;
  for (const Bundle& bundle : known.bundles) {
    const engine::MemberSetup& member = bundle.setup.member;
    const auto is_it = [&](const Seat& seat) {
      return seat.name == member.name || HostOf(seat.peer_urls) == HostOf(member.peer_urls);
    };
    if (since == catalog::Time(0) || bundle.taken <= since || member.peer_urls.empty()) continue;
    if (std::ranges::any_of(listed, is_it) || std::ranges::any_of(late, is_it)) continue;
    late.push_back(SeatOf({.name = member.name, .peer_urls = member.peer_urls}));
  }
  return late;
}

// Its present name goes before a name that another member had once.
Roster::Entry* FindEntry(std::vector<Roster::Entry>& entries, const std::string& name) {
  Roster::Entry* found = nullptr;
  for (Roster::Entry& entry : entries) {
    if (entry.seat.name == name) return &entry;
    if (std::ranges::count(entry.seat.former_names, name) > 0) found = &entry;
  }
  return found;
}

absl::Status NoSuchMember(const Roster& roster, const char* flag, const std::string& name) {
  std::vector<std::string> names;
  for (const Roster::Entry& entry : roster.entries) names.push_back(entry.seat.name);
  for (const Seat& seat : roster.vacant) names.push_back(seat.name + " (gone)");
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "{} {}: no such member; the backups and hosts know {}", flag, name,
                          fmt::join(names, ", "));
}

void Place(const Known& known, const Journal* newest, const Placement& placement, Roster* roster) {
  // One that was declared gone, or removed by hand, comes back.
  std::vector<Seat> former;
  for (const catalog::Member& learner : roster->learners) former.push_back(SeatOf(learner));
  if (newest != nullptr) {
    roster->vacant = newest->vacant;
    former.insert(former.end(), newest->retired.begin(), newest->retired.end());
    former.insert(former.end(), newest->vacant.begin(), newest->vacant.end());
  }
  AddVoters(known.members, {}, &former);
  for (const auto& [name, destination] : placement.hosts) {
    Roster::Entry* entry = FindEntry(roster->entries, name);
    const auto removed = std::ranges::find(former, name, &Seat::name);
    if (entry == nullptr && removed != former.end()) {
      entry = &roster->entries.emplace_back(Roster::Entry{.seat = *removed, .joining = true});
    }
    if (entry == nullptr) {
      roster->fault.Update(NoSuchMember(*roster, "--host", name));
      continue;
    }
    entry->destination = destination;
    entry->named = true;
  }
  for (const std::string& name : placement.gone) {
    const auto learner =
        std::ranges::find(roster->learners, name, [](const auto& one) { return SeatOf(one).name; });
    if (const Roster::Entry* entry = FindEntry(roster->entries, name)) {
      roster->retired.push_back(entry->seat);
      if (!HasUrls(roster->vacant, entry->seat.peer_urls)) roster->vacant.push_back(entry->seat);
      roster->entries.erase(roster->entries.begin() + (entry - roster->entries.data()));
    } else if (learner != roster->learners.end()) {
      roster->retired.push_back(SeatOf(*learner));
    } else if (newest == nullptr || (std::ranges::count(newest->retired, name, &Seat::name) == 0 &&
                                     std::ranges::count(newest->vacant, name, &Seat::name) == 0)) {
      roster->fault.Update(NoSuchMember(*roster, "--gone", name));
    }
  }
  std::erase_if(roster->vacant,
                [&](const Seat& seat) { return FindEntry(roster->entries, seat.name) != nullptr; });
}

// Whom a recovery would pass over in silence.
void WarnOfOthers(const Known& known, const Journal* newest, Roster* roster) {
  std::vector<Seat> covered = roster->retired;
  for (const Roster::Entry& entry : roster->entries) covered.push_back(entry.seat);
  std::erase_if(roster->learners, [&](const auto& one) { return HasUrls(covered, one.peer_urls); });
  for (const catalog::Member& learner : roster->learners) {
    const Seat& seat = covered.emplace_back(SeatOf(learner));
    roster->warnings.push_back(
        fmt::format("{0} at {1} is a learner, which is neither checked nor restored: --host "
                    "{0}={1} makes it a voter, --gone {0} removes it",
                    seat.name, HostOf(seat.peer_urls)));
  }
  if (newest != nullptr) {
    for (const std::vector<Seat>* seats : {&newest->retired, &newest->vacant}) {
      for (const Seat& seat : *seats) {
        if (!HasUrls(covered, seat.peer_urls) && !HasUrls(roster->left_behind, seat.peer_urls))
          roster->left_behind.push_back(seat);
      }
    }
    covered.insert(covered.end(), newest->retired.begin(), newest->retired.end());
  }
  std::vector<Seat> left = LateSeats(known, roster->journal, covered);
  if (roster->journal) {
    std::ranges::copy_if(roster->journal->seats, std::back_inserter(left),
                         [&](const Seat& seat) { return !HasUrls(covered, seat.peer_urls); });
  } else {
    AddVoters(known.members, covered, &left);
  }
  for (const Seat& seat : left) {
    roster->warnings.push_back(
        fmt::format("{} at {} is no member any more", seat.name, HostOf(seat.peer_urls)));
  }
}

// While a key is rotated, its file has the old one and the new one.
bool HaveOtherKeys(const Bundle& a, const Bundle& b) {
  const std::string paths[] = {a.setup.tls.ca_file, "/etc/kubernetes/pki/ca.crt",
                               "/etc/kubernetes/pki/sa.pub"};
  return std::ranges::any_of(paths, [&](const std::string& path) {
    const std::string one = ContentOf(a.files, path), other = ContentOf(b.files, path);
    return one.find(other) == std::string::npos && other.find(one) == std::string::npos;
  });
}

// Whether most members have made a bundle with other CAs or service account keys since.
bool IsOutdated(const Known& known, const Bundle& bundle) {
  const auto has_rotated = [&](const catalog::Member& member) {
    return std::ranges::any_of(known.bundles, [&](const Bundle& other) {
      return other.taken > bundle.taken &&
             SameUrls(other.setup.member.peer_urls, member.peer_urls) &&
             HaveOtherKeys(bundle, other);
    });
  };
  return 2 * std::ranges::count_if(known.members, has_rotated) > std::ssize(known.members);
}

}  // namespace

bool IsOutlived(const Journal& journal, const Known& known) {
  return journal.cluster_id == known.cluster_id &&
         known.changed > journal.written + kSameRequestWithin;
}

Seat SeatOf(const catalog::Member& member) {
  return {.name = member.name.empty() ? HostOf(member.peer_urls) : member.name,
          .peer_urls = member.peer_urls};
}

bool MayBeSuccessors(const Known& known, const std::vector<catalog::Member>& members,
                     int64_t revision) {
  return VoterIds(members).size() > 1 && revision >= known.revision;
}

std::string UncomparedText(const Response& response) {
  if (response.hashed.ok()) return "no other member gave a hash at the same compaction";
  return std::string(base::Message(response.hashed));
}

bool Roster::Counts(const Known& known, const std::vector<catalog::Member>& members) const {
  return Counts(known, Response{.cluster_id = cluster_id, .members = members});
}

bool Roster::Counts(const Known& known, const Response& response) const {
  if (response.cluster_id != cluster_id) return false;
  if (response.learner) return true;
  // An earlier list may be from when the first member was alone, as it is again when it is wiped.
  if (VoterIds(response.members).size() == 1 && member_ids.size() > 1) return false;
  // A cluster that was wiped passes its old revision in time, but a keeper has seen the break.
  const bool broke = cluster_id == known.cluster_id && !known.timelines.empty() &&
                     known.timelines.back().Name() != known.timeline;
  if (broke && 2 * response.keys.value_or(known.keys) < known.keys) return false;
  const auto continues = [&](const std::vector<uint64_t>& voters) {
    return !voters.empty() && !capture::IsInDoubt({.cluster_id = cluster_id,
                                                   .revision = known.revision,
                                                   .members = VotersWithIds(voters)},
                                                  {engine::AsMemberState("", response)});
  };
  return continues(member_ids) || (journal.has_value() && continues(journal->member_ids)) ||
         (cluster_id == known.cluster_id && continues(VoterIds(known.members)));
}

std::string AlarmText(const std::string& alarm) {
  return fmt::format(
      "the cluster refuses writes under a {} alarm: {}, then run `etcdctl alarm disarm`", alarm,
      alarm == "NOSPACE" ? "compact and defragment it, or raise its quota"
                         : "replace the member that `etcdctl alarm list` names");
}

Roster RosterOf(const Observations& seen, const Placement& placement) {
  const Journal* const newest = NewestJournal(seen);
  Roster roster{.generation = newest == nullptr ? 0 : newest->generation,
                .cluster_id = seen.known.cluster_id,
                .member_ids = VoterIds(seen.known.members)};
  const bool is_newer = newest != nullptr && IsNewerThanStores(*newest, seen);
  roster.left_open = is_newer && newest->phase != Journal::Phase::kDone;
  if (is_newer && !IsSuperseded(*newest, seen, roster)) {
    roster.journal = *newest;
    roster.cluster_id = newest->cluster_id;
    roster.member_ids = newest->member_ids;
  }
  const auto live = ListedMembers(seen, roster);
  const bool unfinished = roster.journal && roster.journal->phase != Journal::Phase::kDone;

  std::vector<Seat> seats;
  if (unfinished || (roster.journal && !live)) seats = newest->seats;
  if (unfinished) roster.retired = newest->retired;
  if (live) {
    AddVoters(*live, roster.retired, &seats);
    roster.member_ids = VoterIds(*live);
    roster.listed = *live;
  } else {
    if (!roster.journal) AddVoters(seen.known.members, {}, &seats);
    std::vector<Seat> listed = seats;
    if (roster.journal) listed.insert(listed.end(), newest->retired.begin(), newest->retired.end());
    const std::vector<Seat> late = LateSeats(seen.known, roster.journal, listed);
    seats.insert(seats.end(), late.begin(), late.end());
    roster.late_voters = late.size();
  }
  if (live || !roster.journal) {
    roster.learners = live.value_or(seen.known.members);
    std::erase_if(roster.learners,
                  [](const auto& one) { return !one.learner || one.peer_urls.empty(); });
  }
  std::ranges::sort(seats, {}, &Seat::name);

  for (Seat& seat : seats) {
    for (size_t i = 0; newest != nullptr && i < newest->seats.size(); ++i) {
      if (!SameUrls(newest->seats[i].peer_urls, seat.peer_urls)) continue;
      seat.former_names = newest->seats[i].former_names;
      seat.former_addresses = newest->seats[i].former_addresses;
    }
    roster.entries.push_back(
        {.seat = seat,
         .destination = seen.by_endpoints ? seat.peer_urls.front() : HostOf(seat.peer_urls),
         .joining = unfinished && std::ranges::count(newest->joining, seat.name) > 0});
  }
  Place(seen.known, newest, placement, &roster);
  WarnOfOthers(seen.known, newest, &roster);
  return roster;
}

capture::ClusterView ViewOf(const Observations& seen, const Roster& roster) {
  std::vector<capture::MemberState> members;
  for (const auto& [destination, host] : seen.hosts) {
    if (host.response) members.push_back(engine::AsMemberState(destination, *host.response));
  }
  return capture::Identify({.cluster_id = roster.cluster_id,
                            .revision = seen.known.revision,
                            .members = VotersWithIds(roster.member_ids)},
                           std::move(members));
}

const Bundle* BundleFor(const Known& known, const Seat& seat) {
  const auto rank = [&](const Bundle& bundle) {
    const engine::MemberSetup& member = bundle.setup.member;
    return std::tuple(bundle.setup.service != Service::kUnknown, !IsOutdated(known, bundle),
                      SameUrls(member.peer_urls, seat.peer_urls), member.name == seat.name,
                      std::ranges::count(seat.former_names, member.name) > 0);
  };
  const auto best = std::ranges::max_element(known.bundles, {}, rank);
  return best == known.bundles.end() || best->setup.service == Service::kUnknown ? nullptr : &*best;
}

}  // namespace recover
