#include "protect/probe.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <sstream>

#include "base/files.h"
#include "base/status.h"
#include "base/urls.h"
#include "engine/remote.h"
#include "protect/new_keeper.h"
#include "recover/scripts.h"

namespace protect {
namespace {

// Prints "unmounted N", "apart N" and "backups N" for the folder store number N.
constexpr char kProbeFolder[] = R"sh(disk() { stat -L -c %d "$1"; }
folder() {
  there=$2
  [ -d "$there" ] || there=$(dirname "$there")
  [ -d "$there" ] || { echo "unmounted $1"; return; }
  [ -d "$data" ] && [ "$(disk "$there")" = "$(disk "$data")" ] || echo "apart $1"
  [ -z "$(ls "$2/$cluster" 2>/dev/null)" ] || echo "backups $1"
}
)sh";

// With its port, which a bucket's endpoint may leave out.
std::string EndpointWithPort(const std::string& endpoint) {
  if (base::ParseUrl(endpoint).ok()) return endpoint;
  return endpoint + (endpoint.starts_with("https:") ? ":443" : ":80");
}

absl::Status ProbeNewNode(const engine::Remote& remote, const engine::Node& node,
                          const Request& request, Probe* probe, std::string* store_with_backups) {
  const std::string own_port = "http://" + node.keeper->listen;
  std::vector<std::string> urls = {own_port};
  std::string script =
      fmt::format("data={} cluster={}\n{}", engine::Quote(node.setup.member.data_dir),
                  engine::Quote(request.cluster), kProbeFolder);
  for (size_t i = 0; i < request.stores.size(); ++i) {
    const config::Store& store = request.stores[i];
    if (store.path.empty()) urls.push_back(EndpointWithPort(store.endpoint));
    if (!store.path.empty()) script += fmt::format("folder {} {}\n", i, engine::Quote(store.path));
  }
  ASSIGN_OR_RETURN(const std::string printed, remote.Run(script + recover::OpenPortsScript(urls)));
  std::set<std::string> said;
  std::istringstream lines(printed);
  for (std::string line; std::getline(lines, line);) said.insert(line);

  probe->listen_taken = said.contains(own_port);
  probe->on_member_disk = true;
  for (size_t i = 0; i < request.stores.size(); ++i) {
    const config::Store& store = request.stores[i];
    const auto is = [&](const char* what) { return said.contains(fmt::format("{} {}", what, i)); };
    if (store.path.empty() && !said.contains(EndpointWithPort(store.endpoint)))
      probe->unreached.push_back(store.endpoint);
    if (is("unmounted")) probe->unmounted.push_back(store.path);
    if (is("backups")) *store_with_backups = store.path;
    if (store.path.empty() || is("apart")) probe->on_member_disk = false;
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Findings> ProbeNodes(const engine::Fleet& fleet, const engine::Survey& survey,
                                    const Request& request) {
  const std::vector<engine::Node>& nodes = survey.nodes;
  std::vector<Probe> probes(nodes.size());
  std::vector<std::string> with_backups(nodes.size());
  const std::vector<absl::Status> asked = engine::InParallel(nodes.size(), [&](size_t i) {
    const engine::Node& node = nodes[i];
    if (node.setup.service == engine::Service::kUnknown) return absl::OkStatus();
    if (!HasKeeper(node)) {
      return ProbeNewNode(fleet.remote(node.destination), WithKeeper(survey, request, node),
                          request, &probes[i], &with_backups[i]);
    }
    // That it does not respond is the finding.
    if (const auto state = provision::AskKeeper(fleet, node, request.cluster); state.ok())
      probes[i].keeper = *state;
    return absl::OkStatus();
  });
  Findings findings;
  for (size_t i = 0; i < nodes.size(); ++i) {
    RETURN_IF_ERROR(base::Annotate(asked[i], nodes[i].name));
    findings.nodes[nodes[i].destination] = probes[i];
    if (!with_backups[i].empty()) findings.store_with_backups = with_backups[i];
  }
  return findings;
}

}  // namespace protect
