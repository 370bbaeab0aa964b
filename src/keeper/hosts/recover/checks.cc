#include "recover/checks.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "apiserver/client.h"
#include "base/status.h"
#include "base/time_text.h"
#include "drill/kube.h"
#include "kube/object.h"
#include "provision/keeper_steps.h"
#include "recover/api_server.h"
#include "recover/equip.h"
#include "text/format.h"
#include "web/client.h"

namespace recover {
namespace {

using kube::At;
using kube::TextAt;
using nlohmann::json;

constexpr char kControlPlaneRole[] = "node-role.kubernetes.io/control-plane";

absl::StatusOr<ApiClient> ApiOfMember(const engine::Fleet& fleet, const Member& member) {
  return ConnectApi(fleet, member.destination, member.setup, member.files);
}

using Renewals = std::map<std::string, json>;  // by the lease's name
absl::StatusOr<Renewals> RenewalsIn(const apiserver::Client& api, const std::string& ns) {
  ASSIGN_OR_RETURN(const std::vector<json> leases,
                   api.List("/apis/coordination.k8s.io/v1/namespaces/" + ns + "/leases"));
  Renewals renewals;
  for (const json& lease : leases)
    renewals[TextAt(lease, "metadata.name")] = At(lease, "spec.renewTime");
  return renewals;
}

std::string SomeOf(const std::set<std::string>& names) {
  constexpr size_t kNamedMax = 10;
  std::vector<std::string> some(names.begin(), names.end());
  if (some.size() > kNamedMax) {
    some.resize(kNamedMax);
    some.push_back(fmt::format("and {} more", names.size() - kNamedMax));
  }
  return fmt::format("{}", fmt::join(some, ", "));
}

// The node controller sets the condition to Unknown when a kubelet has fallen silent.
bool WasDownBefore(const json& node, catalog::Time time) {
  return std::ranges::any_of(kube::ListAt(node, "status.conditions"), [&](const json& condition) {
    return TextAt(condition, "type") == "Ready" && TextAt(condition, "status") == "Unknown" &&
           base::ParseRfc3339(TextAt(condition, "lastTransitionTime")).value_or(time) < time;
  });
}

// A restored lease looks as fresh as it was, so only a change shows that its holder lives.
absl::Status HaveRenewed(const apiserver::Client& api, const std::string& ns, Renewals before,
                         const std::set<std::string>& holders, std::string_view advice) {
  ASSIGN_OR_RETURN(Renewals now, RenewalsIn(api, ns));
  std::set<std::string> silent;
  for (const std::string& name : holders) {
    if (now[name].is_null() || now[name] == before[name]) silent.insert(name);
  }
  if (silent.empty()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnavailable, "{} of {} renew no lease ({}): {}",
                          silent.size(), holders.size(), SomeOf(silent), advice);
}

absl::Status CheckWrite(const apiserver::Client& api, const std::string& name) {
  const std::string path = "/api/v1/namespaces/kube-system/configmaps";
  RETURN_IF_ERROR(api.Create(path, {{"metadata", {{"name", name}}}}));
  RETURN_IF_ERROR(api.Get(path + "/" + name).status());
  return api.Erase(path + "/" + name);
}

absl::StatusOr<Response> CheckThrough(const absl::StatusOr<MemberClient>& client,
                                      uint64_t cluster_id, bool explain) {
  RETURN_IF_ERROR(client.status());
  auto response = client->Query();
  if (!response.ok()) {
    if (const std::string why = explain ? client->WhyShutOut(response.status()) : ""; !why.empty())
      return absl::UnavailableError("its member cannot be asked: " + why);
    return base::MakeStatus(absl::StatusCode::kUnavailable,
                            "its member does not respond ({}): read its log",
                            absl::StatusCodeToString(response.status().code()));
  }
  if (response->cluster_id != cluster_id) {
    return absl::AlreadyExistsError(
        fmt::format("its member belongs to another cluster, {:x}", response->cluster_id));
  }
  if (!response->quorum) return absl::UnavailableError("its member has no quorum");
  return response;
}

// A wiped first member has the cluster's id and a quorum, but is alone.
absl::Status CheckVoters(const Response& response, const std::vector<const Member*>& planned) {
  std::vector<std::string> names;
  bool all_planned = true;
  for (const catalog::Member& one : response.members) {
    if (one.learner) continue;
    names.push_back(SeatOf(one).name);
    all_planned = all_planned && std::ranges::any_of(planned, [&](const Member* member) {
                    return SameUrls(member->seat.peer_urls, one.peer_urls);
                  });
  }
  if (all_planned && names.size() == planned.size()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "its member lists other voters than these {}: {}", planned.size(),
                          fmt::join(names, ", "));
}

absl::StatusOr<std::string> CheckMembers(const engine::Fleet& fleet,
                                         const std::vector<const Member*>& all, uint64_t cluster_id,
                                         int64_t stored_revision) {
  const auto responses = CompareServing(fleet, all, cluster_id, all.size());
  std::vector<std::string> faults;
  std::string seen = fmt::format("{} healthy", all.size());
  for (size_t i = 0; i < all.size(); ++i) {
    const std::string& name = all[i]->seat.name;
    absl::Status status = responses[i].status();
    if (status.ok()) {
      const Response& response = *responses[i];
      status = CheckVoters(response, all);
      // Members that were all wiped found an empty cluster with the same ids.
      if (response.revision < stored_revision) {
        status.Update(absl::DataLossError(
            fmt::format("its member is at revision {}, behind the backups ({}): run `recover`",
                        response.revision, stored_revision)));
      }
      status.Update(DataFault(response));
      if (!response.alarm.empty()) status.Update(absl::UnavailableError(AlarmText(response.alarm)));
      if (response.agreement == Agreement::kUnknown) {
        seen += fmt::format("; the data of {} is not compared: {}", name, UncomparedText(response));
      }
    }
    if (!status.ok()) faults.push_back(fmt::format("{}: {}", name, base::Message(status)));
  }
  if (faults.empty()) return seen;
  return absl::UnavailableError(fmt::format("{}", fmt::join(faults, "; ")));
}

class Checker {
 public:
  Checker(const engine::Fleet& fleet, const OnCheck& on_check)
      : fleet_(fleet), on_check_(on_check) {}

  // `check` returns what it saw.
  bool Run(const char* name, absl::FunctionRef<absl::StatusOr<std::string>()> check) const {
    const base::Duration began = fleet_.clock().Monotonic();
    const absl::StatusOr<std::string> seen = check();
    on_check_({.name = name,
               .took = fleet_.clock().Monotonic() - began,
               .passed = seen.ok(),
               .text = seen.ok() ? *seen : std::string(base::Message(seen.status()))});
    return seen.ok();
  }

  bool OnEach(const char* name, const std::vector<const Member*>& members, const std::string& good,
              const std::function<absl::Status(size_t)>& check) const {
    return Run(name, [&]() -> absl::StatusOr<std::string> {
      const std::vector<absl::Status> results = InParallel(members.size(), check);
      std::vector<std::string> faults;
      for (size_t i = 0; i < results.size(); ++i) {
        if (results[i].ok()) continue;
        faults.push_back(fmt::format("{}: {}", members[i]->seat.name, base::Message(results[i])));
      }
      if (faults.empty()) return good;
      return absl::UnavailableError(fmt::format("{}", fmt::join(faults, "; ")));
    });
  }

  void CheckKubernetes(const std::vector<const Member*>& servers, const Journal& journal) const {
    std::vector<absl::StatusOr<ApiClient>> clients;
    std::set<std::string> controllers;
    for (const Member* member : servers) {
      clients.push_back(ApiOfMember(fleet_, *member));
      controllers.insert(member->setup.controllers.begin(), member->setup.controllers.end());
    }
    if (!OnEach("API servers", servers, fmt::format("{} ready", servers.size()), [&](size_t i) {
          if (!clients[i].ok()) return clients[i].status();
          return AwaitReading(fleet_, clients[i]->api);
        })) {
      return;
    }
    const apiserver::Client& api = clients.front()->api;
    const auto leaders = RenewalsIn(api, "kube-system"), nodes = RenewalsIn(api, "kube-node-lease");

    // Each API server has an encryption configuration of its own.
    OnEach("Secrets", servers, "every API server decrypts them all",
           [&](size_t i) { return clients[i]->api.Count("/api/v1/secrets").status(); });
    Run("custom resources", [&] { return ListCustomResources(api); });
    Run("write", [&]() -> absl::StatusOr<std::string> {
      RETURN_IF_ERROR(CheckWrite(api, "engram-recover-" + fleet_.options().run_id));
      return "a ConfigMap was created, read and deleted";
    });
    Run("controllers", [&]() -> absl::StatusOr<std::string> {
      RETURN_IF_ERROR(leaders.status());
      RETURN_IF_ERROR(fleet_.Await([&] {
        return HaveRenewed(api, "kube-system", *leaders, controllers, "read their pods' logs");
      }));
      if (controllers.empty()) return "these hosts run none";
      return fmt::format("{} renew their leases", fmt::join(controllers, " and "));
    });
    Run("nodes", [&]() -> absl::StatusOr<std::string> {
      RETURN_IF_ERROR(nodes.status());
      return CheckNodes(api, *nodes, servers, journal);
    });
  }

 private:
  static absl::StatusOr<std::string> ListCustomResources(const apiserver::Client& api) {
    ASSIGN_OR_RETURN(const drill::KubeObjects found, drill::ListObjects(api, /*custom_only=*/true));
    if (!found.failures.empty()) {
      return absl::DataLossError(fmt::format("{}", fmt::join(found.failures, "; ")));
    }
    return fmt::format(
        "{} of {} listed{}{}", text::Counted(found.objects - found.crds, "object"),
        text::Counted(found.crds, "kind"),
        found.skipped.empty() ? "" : "; not checked: ", fmt::join(found.skipped, ", "));
  }

  absl::StatusOr<std::string> CheckNodes(const apiserver::Client& api, const Renewals& before,
                                         const std::vector<const Member*>& servers,
                                         const Journal& journal) const {
    ASSIGN_OR_RETURN(const std::vector<json> nodes, api.List("/api/v1/nodes"));
    std::set<std::string> names, down, lost(journal.nodes.begin(), journal.nodes.end());
    for (const json& node : nodes) {
      (WasDownBefore(node, journal.began) ? down : names).insert(TextAt(node, "metadata.name"));
    }
    for (const Member* member : servers) {
      names.insert(member->node);
      down.erase(member->node);
    }
    names.erase("");
    RETURN_IF_ERROR(fleet_.Await([&] {
      return HaveRenewed(api, "kube-node-lease", before, names,
                         "check that their kubelets reach the control plane's endpoint, or delete "
                         "the nodes that are gone");
    }));
    for (const Seat& seat : journal.retired) lost.erase(seat.name);
    std::erase_if(lost,
                  [&](const auto& name) { return names.contains(name) || down.contains(name); });
    if (!lost.empty()) {
      return absl::NotFoundError(SomeOf(lost) +
                                 " joined after the restore point: restart the kubelet there, so "
                                 "that it registers again, and repeat this command");
    }
    const std::string seen = fmt::format("{} renew their leases", names.size());
    if (down.empty()) return seen;
    return fmt::format("{}; not checked, because down before the recovery: {}", seen, SomeOf(down));
  }

  const engine::Fleet& fleet_;
  const OnCheck& on_check_;
};

// What kubeadm gives a control plane node, unless the old node says otherwise.
json NodePatch(const json& old_node, const json& node) {
  json labels = {{kControlPlaneRole, ""}}, annotations = json::object(), taints = json::array();
  const auto is_automatic = [](const json& taint) {
    return TextAt(taint, "key").starts_with("node.kubernetes.io/");
  };
  if (old_node.is_null()) {
    taints.push_back({{"key", kControlPlaneRole}, {"effect", "NoSchedule"}});
    labels["node.kubernetes.io/exclude-from-external-load-balancers"] = "";
  }
  for (const json& taint : At(old_node, "spec.taints")) {
    if (!is_automatic(taint)) taints.push_back(taint);
  }
  for (const json& taint : At(node, "spec.taints")) {
    if (is_automatic(taint)) taints.push_back(taint);
  }
  const json& own = At(node, "metadata.labels");
  const json& old_labels = At(old_node, "metadata.labels");
  for (const auto& label : old_labels.items()) {
    if (!own.contains(label.key())) labels[label.key()] = label.value();
  }
  const json& old_annotations = At(old_node, "metadata.annotations");
  for (const auto& note : old_annotations.items()) {
    if (note.key().starts_with("kubeadm.")) annotations[note.key()] = note.value();
  }
  return {{"metadata",
           {{"labels", labels},
            {"annotations", annotations},
            {"resourceVersion", At(node, "metadata.resourceVersion")}}},
          {"spec", {{"taints", taints}}}};
}

// Without a controlPlaneEndpoint, kubeadm has put the first node's address into these.
absl::Status CorrectEndpoint(const apiserver::Client& api, const Seat& seat, const Renames& moved,
                             absl::FunctionRef<void(const std::string&)> note) {
  for (const auto& [name, key] :
       {std::pair("kube-public/configmaps/cluster-info", "kubeconfig"),
        std::pair("kube-system/configmaps/kube-proxy", "kubeconfig.conf")}) {
    const std::string path = std::string("/api/v1/namespaces/") + name;
    ASSIGN_OR_RETURN(const web::Response found, api.Ask(path));
    if (found.status == 404) continue;
    ASSIGN_OR_RETURN(const json map, api.Get(path));
    const json& data = At(map, "data");
    if (!data.contains(key) || !data[key].is_string()) continue;
    const std::string text = WithAddresses(data[key].get<std::string>(), moved);
    if (data[key] != text) RETURN_IF_ERROR(api.Patch(path, {{"data", {{key, text}}}}));
    // Also if an attempt that was cut off has corrected it.
    const bool names_it = WithAddresses(text, {{HostOf(seat.peer_urls), ""}}) != text;
    if (!names_it || !path.ends_with("/kube-proxy")) continue;
    RETURN_IF_ERROR(
        api.Erase("/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-proxy"));
    note("kube-proxy is restarted with its new address; put that into each worker's kubelet.conf");
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Response> CheckMember(const engine::Fleet& fleet, const Member& member,
                                     uint64_t cluster_id) {
  return CheckThrough(fleet.Connect(member.destination, member.setup, member.files), cluster_id,
                      /*explain=*/false);
}

std::vector<absl::StatusOr<Response>> CompareServing(const engine::Fleet& fleet,
                                                     const std::vector<const Member*>& members,
                                                     uint64_t cluster_id, size_t voters) {
  std::vector<absl::StatusOr<MemberClient>> clients(members.size());
  std::vector<absl::StatusOr<Response>> responses(members.size());
  InParallel(members.size(), [&](size_t i) {
    const Member& member = *members[i];
    if (member.setup.service == Service::kUnknown) {
      responses[i] = absl::UnavailableError(member.found);
    } else {
      clients[i] = fleet.Connect(member.destination, member.setup, member.files);
      responses[i] = CheckThrough(clients[i], cluster_id, /*explain=*/true);
    }
    return absl::OkStatus();
  });
  std::vector<std::pair<const MemberClient*, Response*>> serving;
  for (size_t i = 0; i < members.size(); ++i) {
    if (responses[i].ok()) serving.emplace_back(&*clients[i], &*responses[i]);
  }
  CompareData(serving, voters);
  return responses;
}

absl::Status DataFault(const Response& response) {
  if (response.agreement == Agreement::kOutvoted || response.agreement == Agreement::kDisputed) {
    return absl::DataLossError("its data differs from another member's");
  }
  const absl::Status& hashed = response.hashed;
  if (absl::IsPermissionDenied(hashed) || absl::IsInvalidArgument(hashed) ||
      absl::IsOutOfRange(hashed))
    return absl::OkStatus();
  return base::Annotate(hashed, "its data cannot be hashed");
}

absl::Status AwaitApiServer(const engine::Fleet& fleet, const Member& member) {
  if (!member.setup.api_server.has_value()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const ApiClient client, ApiOfMember(fleet, member));
  return fleet.Await([&] { return IsReady(client.api); });
}

absl::Status AdoptNode(const engine::Fleet& fleet, const Plan& plan, const Member& member,
                       absl::FunctionRef<void(const std::string&)> note) {
  if (!member.setup.api_server.has_value()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const ApiClient client, ApiOfMember(fleet, member));
  const auto path = [](const std::string& name) {
    return "/api/v1/nodes/" + web::PercentEncode(name);
  };
  const auto replaced_by = [&](const std::string& name) {
    return std::ranges::find_if(plan.members, [&](const Member& one) {
      return one.node == name || std::ranges::count(one.seat.former_names, name) > 0;
    });
  };
  std::vector<std::string> gone = member.seat.former_names;
  for (const Seat& seat : plan.journal.retired) {
    if (replaced_by(seat.name) == plan.members.end()) gone.push_back(seat.name);
  }
  std::erase_if(gone, [&](const std::string& name) {
    return name.empty() || std::ranges::count(plan.members, name, &Member::node) > 0;
  });

  Renames moved = MovedAddresses(plan.members);
  std::erase_if(moved,
                [&](const auto& one) { return one.second != HostOf(member.seat.peer_urls); });
  if (!moved.empty())
    RETURN_IF_ERROR(
        fleet.Await([&] { return CorrectEndpoint(client.api, member.seat, moved, note); }));
  return fleet.Await([&]() -> absl::Status {
    ASSIGN_OR_RETURN(const json node, client.api.Get(path(member.node)));
    ASSIGN_OR_RETURN(const std::vector<json> nodes, client.api.List("/api/v1/nodes"));
    if (!At(node, "metadata.labels").contains(kControlPlaneRole)) {
      json old_node;
      for (const json& one : nodes) {
        if (std::ranges::count(member.seat.former_names, TextAt(one, "metadata.name")) > 0)
          old_node = one;
      }
      RETURN_IF_ERROR(client.api.Patch(path(member.node), NodePatch(old_node, node)));
      if (old_node.is_null())
        note("has only kubeadm's labels and taint, since its old Node is gone: add your own");
    }
    // A worker may have been given an old name since.
    for (const json& one : nodes) {
      const std::string name = TextAt(one, "metadata.name");
      if (std::ranges::count(gone, name) == 0 ||
          !At(one, "metadata.labels").contains(kControlPlaneRole)) {
        continue;
      }
      RETURN_IF_ERROR(client.api.Erase(path(name)));
    }
    return absl::OkStatus();
  });
}

void CheckCluster(const engine::Fleet& fleet, const std::vector<Member>& members,
                  uint64_t cluster_id, int64_t stored_revision, const Journal& journal,
                  const OnCheck& on_check) {
  const Checker checker(fleet, on_check);
  std::vector<const Member*> all, servers;
  for (const Member& member : members) {
    all.push_back(&member);
    if (member.setup.api_server.has_value()) servers.push_back(&member);
  }
  const bool healthy =
      checker.Run("members", [&] { return CheckMembers(fleet, all, cluster_id, stored_revision); });
  if (healthy && !servers.empty()) checker.CheckKubernetes(servers, journal);
}

void CheckKeepers(const engine::Fleet& fleet, const std::vector<Member>& members,
                  const std::string& cluster, const absl::Status& started,
                  const OnCheck& on_check) {
  std::vector<const Member*> keepers;
  for (const Member& member : members) {
    if (member.setup.keeper != Service::kUnknown) keepers.push_back(&member);
  }
  const Checker checker(fleet, on_check);
  if (keepers.empty()) return;
  if (!started.ok()) {
    checker.Run("keepers", [&]() -> absl::StatusOr<std::string> { return started; });
    return;
  }
  checker.OnEach("keepers", keepers, fmt::format("{} back up the cluster", keepers.size()),
                 [&](size_t i) -> absl::Status {
                   const Member& member = *keepers[i];
                   const auto config = KeeperConfigOf(member.files, member.setup);
                   if (!config.has_value()) {
                     return absl::NotFoundError("cannot read " + member.setup.keeper_config);
                   }
                   return provision::AwaitBackingUp(
                       fleet,
                       {.destination = member.destination, .setup = member.setup, .keeper = config},
                       cluster);
                 });
}

}  // namespace recover
