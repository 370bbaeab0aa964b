#include "engine/survey.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "capture/membership.h"
#include "engine/scripts.h"

namespace engine {
namespace {

// Also where the operator waits less for a service.
constexpr base::Duration kReadWithinAtLeast = std::chrono::seconds(10);

std::set<std::string> KeeperPathsOf(const FileSet& files) {
  const Setup setup = SetupOf(files);
  std::set<std::string> paths = {setup.keeper_config};
  if (const auto keeper = KeeperConfigOf(files, setup)) {
    for (const std::string& path : SecretFilesOf(*keeper)) paths.insert(path);
    paths.insert({keeper->encryption.identity_file, keeper->signing_key_file});
  }
  return paths;
}

std::string NameOfMember(const catalog::Member& member) {
  return member.name.empty() ? HostOf(member.peer_urls) : member.name;
}

// One look at all hosts, in rounds, since each may name more.
class Search {
 public:
  Search(Fleet& fleet, const std::string& job, const Where& where)
      : fleet_(fleet), job_(job), where_(where) {}

  absl::StatusOr<Survey> Run() {
    std::vector<std::string> given = where_.hosts;
    for (const auto& [name, destination] : where_.named) given.push_back(destination);
    RETURN_IF_ERROR(Read(given));
    for (const std::string& destination : given) RETURN_IF_ERROR(Reached(destination));
    while (true) {
      std::vector<std::string> next;
      for (const catalog::Member& member : Listed()) {
        const std::string destination = DestinationOf(member);
        if (!IsGone(member) && Find(destination) == nullptr) next.push_back(destination);
      }
      if (next.empty()) return Conclude(given);
      RETURN_IF_ERROR(Read(next));
    }
  }

 private:
  absl::Status ReadNode(Node* node) const {
    Reading reading{.paths = where_.paths,
                    .named = KeeperPathsOf,
                    .facts = where_.facts,
                    .timeout = std::max(fleet_.options().timeout, kReadWithinAtLeast)};
    reading.paths.insert(kJournalFolder);
    RETURN_IF_ERROR(fleet_.ReadFiles(node->destination, std::move(reading), &node->host));
    Setup& setup = node->setup = SetupOf(node->host.files);
    if (setup.keeper == Service::kUnknown && node->host.keeper_unit) setup.keeper = Service::kUnit;
    node->keeper = KeeperConfigOf(node->host.files, setup);
    if (setup.service == Service::kUnknown) return absl::OkStatus();
    std::optional<MemberClient> client;
    return fleet_.ReadMember(node->destination, setup, node->host.files, &node->host, &client);
  }

  absl::Status Read(const std::vector<std::string>& destinations) {
    const size_t first = nodes_.size();
    for (const std::string& destination : destinations) {
      RETURN_IF_ERROR(base::Annotate(fleet_.Add(destination), destination));
      if (Find(destination) == nullptr) nodes_.push_back({.destination = destination});
    }
    if (nodes_.size() > kHostsMax)
      return absl::InvalidArgumentError("there are more than 64 hosts");
    const std::vector<absl::Status> read =
        InParallel(nodes_.size() - first, [&](size_t i) { return ReadNode(&nodes_[first + i]); });
    for (size_t i = 0; i < read.size(); ++i) {
      Node& node = nodes_[first + i];
      if (!read[i].ok()) node = {.destination = node.destination, .host = {.reached = read[i]}};
      RETURN_IF_ERROR(base::Annotate(TakeJournals(&node.host.files), node.destination));
    }
    return absl::OkStatus();
  }

  absl::Status TakeJournals(FileSet* files) {
    const auto is_journal = [](const auto& file) { return file.first.starts_with(kJournalFolder); };
    for (const auto& file : *files) {
      if (!is_journal(file)) continue;
      const absl::StatusOr<Journal> journal = ParseJournal(file.second.content);
      RETURN_IF_ERROR(
          base::Annotate(journal.status(), fmt::format("remove {}, which is damaged", file.first)));
      Journal& newest = journals_[journal->job];
      if (journal->generation > newest.generation) newest = *journal;
    }
    std::erase_if(*files, is_journal);
    return absl::OkStatus();
  }

  const Node* Find(const std::string& destination) const {
    const auto found = std::ranges::find(nodes_, destination, &Node::destination);
    return found == nodes_.end() ? nullptr : &*found;
  }

  absl::Status Reached(const std::string& destination) const {
    return base::Annotate(Find(destination)->host.reached, destination);
  }

  bool IsGone(const catalog::Member& member) const {
    return where_.gone.contains(NameOfMember(member));
  }

  // Of the members that respond. The cluster is the one of the first host that may be meant.
  capture::ClusterView View() const {
    capture::HistoryMark known{.members = where_.members};
    std::vector<capture::MemberState> members;
    for (const Node& node : nodes_) {
      if (!node.host.response || !IsExpected(*node.host.response)) continue;
      if (members.empty()) known.cluster_id = node.host.response->cluster_id;
      members.push_back(AsMemberState(node.destination, *node.host.response));
    }
    return capture::Identify(known, std::move(members));
  }

  // The host whose member's list counts.
  const Node* Witness() const {
    const Node* survivor = nullptr;
    for (const capture::MemberState& member : View().members) {
      if (member.members.empty() || absl::IsFailedPrecondition(member.quorum)) continue;
      if (member.quorum.ok()) return Find(member.endpoint);
      if (survivor == nullptr) survivor = Find(member.endpoint);
    }
    return survivor;
  }

  bool IsExpected(const Response& response) const {
    return where_.cluster_ids.empty() || where_.cluster_ids.contains(response.cluster_id);
  }

  std::vector<catalog::Member> Listed() const {
    if (const Node* witness = Witness()) return witness->host.response->members;
    const auto noted = journals_.find(job_);
    if (noted == journals_.end() || noted->second.done) return where_.members;
    std::vector<catalog::Member> members;
    for (const auto& [name, url] : noted->second.peer_urls)
      members.push_back({.name = name, .peer_urls = {url}});
    return members;
  }

  static bool Runs(const Node& node, const catalog::Member& member) {
    if (node.host.response && member.id != 0) return node.host.response->member_id == member.id;
    if (node.setup.service == Service::kUnknown)
      return std::ranges::count(node.host.addresses, HostOf(member.peer_urls)) > 0;
    return std::ranges::find_first_of(node.setup.member.peer_urls, member.peer_urls) !=
           node.setup.member.peer_urls.end();
  }

  std::string DestinationOf(const catalog::Member& member) const {
    const auto named = where_.named.find(NameOfMember(member));
    if (named != where_.named.end()) return named->second;
    for (const Node& node : nodes_) {
      if (Runs(node, member)) return node.destination;
    }
    const std::string first = where_.hosts.empty() ? "" : where_.hosts.front();
    return first.substr(0, first.rfind('@') + 1) + HostOf(member.peer_urls);
  }

  absl::Status CheckBelongs(const Node& node) const {
    const Node* const witness = Witness();
    const std::optional<Response>& own = node.host.response;
    if (own && !IsExpected(*own)) {
      return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                              "its member belongs to another cluster ({:x}) than the backups: "
                              "check --host and the cluster's name",
                              own->cluster_id);
    }
    const auto is_passed_over = [&](const capture::MemberState& member) {
      return member.endpoint == node.destination && absl::IsFailedPrecondition(member.quorum);
    };
    if (own && witness != nullptr &&
        (own->cluster_id != witness->host.response->cluster_id ||
         std::ranges::any_of(View().members, is_passed_over))) {
      return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                              "its member belongs to another cluster than that of {}: check --host",
                              witness->destination);
    }
    const bool has_member = own || (node.setup.service != Service::kUnknown && node.host.has_data);
    if (!has_member || Listed().empty() || Runs(node, node.member)) return absl::OkStatus();
    return base::MakeStatus(
        absl::StatusCode::kAlreadyExists, "its member {} is {}: check --host",
        node.setup.member.name,
        node.member.peer_urls.empty() ? "none of this cluster's" : "not " + node.name);
  }

  absl::Status CheckNames(const std::vector<catalog::Member>& listed) const {
    std::set<std::string> names = where_.gone;
    for (const auto& [name, destination] : where_.named) names.insert(name);
    for (const catalog::Member& member : listed) names.erase(NameOfMember(member));
    if (names.empty() || listed.empty()) return absl::OkStatus();
    return absl::InvalidArgumentError("the cluster has no member " + *names.begin());
  }

  absl::StatusOr<Survey> Conclude(const std::vector<std::string>& given) const {
    const std::vector<catalog::Member> listed = Listed();
    RETURN_IF_ERROR(CheckNames(listed));
    Survey survey{.token = fleet_.options().run_id};
    for (const catalog::Member& member : listed) {
      if (IsGone(member)) {
        survey.gone.push_back(member);
        continue;
      }
      const std::string destination = DestinationOf(member);
      if (const absl::Status reached = Reached(destination); !reached.ok()) {
        if (!absl::IsUnavailable(reached)) return reached;
        const std::string name = NameOfMember(member);
        return absl::UnavailableError(fmt::format(
            "{0}; if {1} is elsewhere, add --host {1}=SSH-DESTINATION{2}", base::Message(reached),
            name, where_.may_go_without ? "; if it is gone for good, --gone " + name : ""));
      }
      Node& node = survey.nodes.emplace_back(*Find(destination));
      node.name = NameOfMember(member);
      node.member = member;
    }
    for (const std::string& destination : given) {
      const Node& node = *Find(destination);
      const auto is_same = [&](const Node& one) {
        return one.destination == destination ||
               (Runs(node, one.member) && node.host.hostname == one.host.hostname &&
                node.host.addresses == one.host.addresses);
      };
      if (std::ranges::any_of(survey.nodes, is_same)) continue;
      survey.nodes.emplace_back(node).name =
          node.setup.member.name.empty() || !listed.empty() ? destination : node.setup.member.name;
    }
    if (survey.nodes.empty()) return absl::InvalidArgumentError("no host is known: add --host");
    for (const Node& node : survey.nodes)
      RETURN_IF_ERROR(base::Annotate(CheckBelongs(node), node.destination));
    std::ranges::sort(survey.nodes, {}, &Node::name);

    if (const Node* witness = Witness()) survey.cluster_id = witness->host.response->cluster_id;
    for (const auto& [job, journal] : journals_) {
      if (job == job_) survey.generation = journal.generation;
      if (journal.done) continue;
      if (job == job_) {
        survey.unfinished = journal;
        survey.token = journal.token;
      } else {
        survey.warnings.push_back(
            fmt::format("`{}`, begun by {}, is unfinished: run it again", job, journal.by));
      }
    }
    return survey;
  }

  Fleet& fleet_;
  const std::string& job_;
  const Where& where_;
  std::vector<Node> nodes_;                  // as they were read, without name and member
  std::map<std::string, Journal> journals_;  // the newest of each job
};

}  // namespace

absl::StatusOr<Survey> Look(Fleet& fleet, const std::string& job, const Where& where) {
  while (true) {
    ASSIGN_OR_RETURN(Survey survey, Search(fleet, job, where).Run());
    const auto is_locked = [&](const Node& node) {
      return fleet.remote(node.destination).locked();
    };
    if (fleet.options().holder.empty() || std::ranges::all_of(survey.nodes, is_locked))
      return survey;
    // In the order of the members, so that one of two people gets them all. Only what is read under
    // the locks counts.
    for (const Node& node : survey.nodes)
      RETURN_IF_ERROR(base::Annotate(fleet.Lock(node.destination), node.destination));
  }
}

absl::Status CheckArchitecture(const Survey& survey, const std::string& wanted,
                               const std::string& of_what) {
  for (const Node& node : survey.nodes) {
    if (node.host.architecture == wanted) continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{0}: its processor is {1}, but {2} is for {3}: use the one for {1}",
                            node.destination, node.host.architecture, of_what, wanted);
  }
  return absl::OkStatus();
}

}  // namespace engine
