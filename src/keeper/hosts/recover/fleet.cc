#include "recover/fleet.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "recover/equip.h"

namespace recover {

absl::Status Fleet::ReadHost(const Remote& from, const Known& known, const Seat& seat, Host* host,
                             std::optional<MemberClient>* responding) const {
  std::set<std::string> paths = {kJournalPath};
  for (const Bundle& bundle : known.bundles) {
    for (const std::string& manifest : bundle.setup.Manifests()) paths.insert(HeldPath(manifest));
    for (const auto& [path, file] : bundle.files) {
      if (!file.folder) paths.insert(path);
    }
  }
  RETURN_IF_ERROR(ReadFiles(from.destination(), {.paths = std::move(paths)}, host));
  if (const auto noted = host->files.extract(kJournalPath)) {
    const absl::StatusOr<Journal> journal = ParseJournal(noted.mapped().content);
    RETURN_IF_ERROR(
        base::Annotate(journal.status(), fmt::format("remove {}, which is damaged", kJournalPath)));
    host->journal = *journal;
  }
  if (std::optional<Journal>& journal = host->journal;
      journal && journal->closes != catalog::Time(0) && journal->closes < clock().Wall()) {
    journal->phase = Journal::Phase::kDone;
  }

  // A member runs on for a while when its files are deleted.
  FileSet files = host->files;
  Setup setup = SetupOf(files, seat.peer_urls);
  if (const Bundle* bundle = BundleFor(known, seat)) {
    files.insert(bundle->files.begin(), bundle->files.end());
    if (setup.service == Service::kUnknown) setup = bundle->setup;
  }
  if (setup.service == Service::kUnknown) {
    ASSIGN_OR_RETURN(const std::string port, from.Run(engine::ReadPeerPortScript(seat.peer_urls)));
    return engine::ParseFacts(port, host);
  }
  if (setup.member.peer_urls.empty()) setup.member.peer_urls = seat.peer_urls;
  return ReadMember(from.destination(), setup, files, host, responding);
}

absl::Status Fleet::Observe(const Placement& placement, Observations* seen) {
  RETURN_IF_ERROR(ReadHosts(placement, seen));
  if (!seen->known.bundles.empty()) return absl::OkStatus();
  // Only now is it known where a host without settings would have its data.
  seen->known.bundles = BorrowedBundles(*seen, RosterOf(*seen, placement));
  return seen->known.bundles.empty() ? absl::OkStatus() : ReadHosts(placement, seen);
}

absl::Status Fleet::ReadHosts(const Placement& placement, Observations* seen) {
  seen->hosts.clear();
  responding_.clear();
  while (true) {
    std::vector<Roster::Entry> next = RosterOf(*seen, placement).entries;
    // A named host may know members that the stores do not.
    for (const auto& [name, destination] : placement.hosts) {
      next.push_back({.seat = {.name = name}, .destination = destination, .named = true});
    }
    std::erase_if(next, [&](const auto& entry) { return seen->hosts.contains(entry.destination); });
    if (seen->hosts.size() + next.size() > engine::kHostsMax) {
      return absl::InvalidArgumentError("there are more than 64 hosts");
    }

    // Locked one by one, in the order of the members, so that one of two people gets them all.
    std::vector<std::pair<const Roster::Entry*, Host*>> reached;
    for (const Roster::Entry& entry : next) {
      const auto [host, is_new] = seen->hosts.try_emplace(entry.destination);
      if (!is_new) continue;
      const absl::Status status = host->second.reached = Lock(entry.destination);
      if (absl::IsAlreadyExists(status)) return base::Annotate(status, entry.destination);
      if (status.ok()) reached.emplace_back(&entry, &host->second);
      responding_.try_emplace(entry.destination);
    }
    if (next.empty()) return absl::OkStatus();
    const std::vector<absl::Status> read = InParallel(reached.size(), [&](size_t i) {
      const Roster::Entry& entry = *reached[i].first;
      return ReadHost(remote(entry.destination), seen->known, entry.seat, reached[i].second,
                      &responding_.at(entry.destination));
    });
    for (size_t i = 0; i < read.size(); ++i) {
      if (!read[i].ok()) *reached[i].second = Host{{.reached = read[i]}};
    }
  }
}

void Fleet::CompareMembers(const Placement& placement, Observations* seen) {
  const Roster roster = RosterOf(*seen, placement);
  const auto clients = std::exchange(responding_, {});
  std::vector<std::pair<const MemberClient*, Response*>> serving;
  for (const auto& [destination, client] : clients) {
    std::optional<Response>& response = seen->hosts.at(destination).response;
    if (!client || !response || !response->quorum || !roster.Counts(seen->known, *response))
      continue;
    // Two destinations may lead to one member.
    const uint64_t id = response->member_id;
    if (std::ranges::any_of(serving, [id](const auto& one) { return one.second->member_id == id; }))
      continue;
    serving.emplace_back(&*client, &*response);
  }
  CompareData(serving, roster.member_ids.size());
}

}  // namespace recover
