#include "restore/members.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <map>
#include <set>
#include <utility>

#include "base/split.h"
#include "base/status.h"
#include "base/urls.h"

namespace restore {

absl::StatusOr<std::vector<cluster::Member>> ParseMembers(std::string_view initial_cluster) {
  std::map<std::string, cluster::Member> by_name;
  std::set<std::string> urls;
  for (std::string_view pair : base::SplitAtCommas(initial_cluster)) {
    pair.remove_prefix(std::min(pair.find_first_not_of(' '), pair.size()));
    const size_t equals = pair.find('=');
    if (equals == 0 || equals == std::string_view::npos) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "\"{}\" is not name=peer-url",
                              pair);
    }
    const auto url = base::ParseUrl(pair.substr(equals + 1));
    if (!url.ok() || !urls.insert(url->Text()).second) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: {}", pair,
                              url.ok() ? "duplicate url" : base::Message(url.status()));
    }
    cluster::Member& member = by_name[std::string(pair.substr(0, equals))];
    member.name = pair.substr(0, equals);
    member.peer_urls.push_back(url->Text());
  }
  if (by_name.empty()) return absl::InvalidArgumentError("no member is named");

  std::vector<cluster::Member> members;
  for (auto& [name, member] : by_name) members.push_back(std::move(member));
  return members;
}

std::string InitialCluster(const std::vector<cluster::Member>& members) {
  std::vector<std::string> pairs;
  for (const cluster::Member& member : members) {
    for (const std::string& url : member.peer_urls) pairs.push_back(member.name + "=" + url);
  }
  return fmt::format("{}", fmt::join(pairs, ","));
}

absl::StatusOr<std::vector<cluster::Member>> VotersOf(std::vector<cluster::Member> recorded) {
  std::erase_if(recorded, [](const cluster::Member& member) { return member.is_learner; });
  if (recorded.empty()) return absl::FailedPreconditionError("the backup records no members");
  std::set<std::string> names;
  for (const cluster::Member& member : recorded) {
    if (member.name.empty() || !names.insert(member.name).second) {
      return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                              "the backup records no distinct name for the member at {}",
                              fmt::join(member.peer_urls, ","));
    }
  }
  std::sort(recorded.begin(), recorded.end(),
            [](const cluster::Member& a, const cluster::Member& b) { return a.name < b.name; });
  return recorded;
}

MemberFlags CompleteMember(MemberFlags given, const std::vector<cluster::Member>& recorded,
                           std::string_view host, uint64_t source_id) {
  // A list that does not parse is refused later, in etcd's words.
  const bool listed = !given.initial_cluster.empty();
  const std::vector<cluster::Member> members =
      listed ? ParseMembers(given.initial_cluster).value_or(std::vector<cluster::Member>())
             : recorded;
  const auto find = [&](auto matches) -> const cluster::Member* {
    const auto found = std::find_if(members.begin(), members.end(), [&](const cluster::Member& m) {
      return !m.name.empty() && !m.peer_urls.empty() && matches(m);
    });
    return found == members.end() ? nullptr : &*found;
  };

  const cluster::Member* own = find([&](const cluster::Member& m) {
    if (!given.name.empty()) return m.name == given.name;
    return given.peer_urls == fmt::format("{}", fmt::join(m.peer_urls, ","));
  });
  if (given.name.empty()) {
    if (own == nullptr) own = find([&](const auto& m) { return SameHost(m.name, host); });
    if (own == nullptr) own = find([&](const auto& m) { return !listed && m.id == source_id; });
    if (own == nullptr) own = find([&](const auto&) { return members.size() == 1; });
    given.name = own != nullptr ? own->name : "default";
  }
  if (given.peer_urls.empty()) {
    given.peer_urls = own != nullptr ? fmt::format("{}", fmt::join(own->peer_urls, ","))
                                     : "http://localhost:2380";
  }
  if (!listed) {
    cluster::Member alone{.name = given.name};
    for (const std::string_view url : base::SplitAtCommas(given.peer_urls)) {
      alone.peer_urls.emplace_back(url);
    }
    given.initial_cluster = InitialCluster({alone});
  }
  return given;
}

bool SameHost(std::string_view a, std::string_view b) {
  if (a.size() > b.size()) std::swap(a, b);
  const bool whole = a.size() == b.size() || (b[a.size()] == '.' && a.find('.') == a.npos);
  return !a.empty() && whole && std::equal(a.begin(), a.end(), b.begin(), [](char x, char y) {
    return std::tolower(static_cast<unsigned char>(x)) ==
           std::tolower(static_cast<unsigned char>(y));
  });
}

}  // namespace restore
