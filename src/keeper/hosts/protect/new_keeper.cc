#include "protect/new_keeper.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/check.h"
#include "base/files.h"
#include "base/status.h"
#include "engine/edit.h"
#include "engine/remote.h"
#include "engine/scripts.h"
#include "kube/object.h"
#include "provision/supply.h"
#include "text/escape.h"

namespace protect {
namespace {

constexpr char kKeeperManifest[] = "/etc/kubernetes/manifests/engram-keeper.yaml";
constexpr char kInitResult[] = "/run/engram-keeper.init";

// Of each voter; only its own if the members cannot be told apart, as when all say localhost.
std::vector<std::string> EndpointsFor(const engine::Survey& survey, const engine::Node& node) {
  std::set<std::string> urls;
  for (const engine::Node& one : survey.nodes) {
    if (one.member.learner) continue;
    if (one.member.client_urls.empty() || !urls.insert(one.member.client_urls.front()).second) {
      const std::vector<std::string>& own = node.setup.member.client_urls;
      return {own.empty() ? "http://127.0.0.1:2379" : own.front()};
    }
  }
  return {urls.begin(), urls.end()};
}

std::string ShellLine(const std::vector<std::string>& words,
                      std::string (*quote)(std::string_view)) {
  std::string line;
  for (const std::string& word : words) line += (line.empty() ? "" : " ") + quote(word);
  return line;
}

// `init` ends with "fix what FAILED", so the check that failed is the reason to give.
absl::Status RunInit(const engine::Doing& doing, const engine::Remote& remote,
                     const std::vector<std::string>& words) {
  const absl::Status ran = remote.Change(fmt::format("{}(umask 077; : >{})\n{} -o json >{}\n",
                                                     provision::HostFunctions(), kInitResult,
                                                     ShellLine(words, engine::Quote), kInitResult));
  const auto printed = remote.Run(fmt::format("cat {0}; rm {0}", kInitResult));
  if (!printed.ok()) return ran.ok() ? printed.status() : ran;
  const auto result = nlohmann::json::parse(*printed, nullptr, /*allow_exceptions=*/false);
  for (const nlohmann::json& check : kube::ListAt(result, "checks")) {
    const std::string verdict = kube::TextAt(check, "result");
    const std::string line = kube::TextAt(check, "what") + ": " + kube::TextAt(check, "text");
    if (verdict == "FAILED" && !ran.ok()) return absl::FailedPreconditionError(line);
    if (verdict == "warning") doing.say("warning: " + line);
  }
  return ran;
}

}  // namespace

bool HasKeeper(const engine::Node& node) {
  return node.keeper.has_value() && node.setup.keeper != engine::Service::kUnknown;
}

bool GetsPod(const engine::Node& node) { return node.setup.api_server.has_value(); }

const engine::Node* Sibling(const engine::Survey& survey) {
  const auto found = std::ranges::find_if(survey.nodes, HasKeeper);
  return found == survey.nodes.end() ? nullptr : &*found;
}

engine::Node WithKeeper(const engine::Survey& survey, const Request& request, engine::Node node) {
  const engine::Node* const sibling = Sibling(survey);
  std::string listen = request.listen;
  if (listen.empty())
    listen = sibling != nullptr ? sibling->keeper->listen : provision::kDefaultListen;
  const std::string host = engine::HostOf({"http://" + listen});
  const auto is_its_address = [&](const engine::Node& one) {
    return engine::HostOf(one.member.peer_urls) == host ||
           std::ranges::count(one.host.addresses, host) > 0;
  };
  if (!is_its_address(node) && std::ranges::any_of(survey.nodes, is_its_address))
    listen = engine::WithAddresses(listen, {{host, engine::HostOf(node.member.peer_urls)}});
  node.keeper = config::Config{.state_dir = provision::kDefaultStateDir, .listen = listen};
  node.setup.keeper = GetsPod(node) ? engine::Service::kStaticPod : engine::Service::kUnit;
  node.setup.keeper_manifest = GetsPod(node) ? kKeeperManifest : "";
  return node;
}

absl::StatusOr<provision::StoreAccess> AccessOfNewKeepers(const engine::Survey& survey,
                                                          const Request& request) {
  for (const engine::Node& node : survey.nodes) {
    if (!HasKeeper(node)) continue;
    if (auto access = provision::AccessOfKeeper(node, request.stores)) return *std::move(access);
  }
  return request.access;
}

std::vector<std::string> InitWords(const engine::Survey& survey, const Request& request,
                                   const provision::StoreAccess& access, const std::string& image,
                                   const engine::Node& node) {
  CHECK(node.keeper.has_value());
  std::vector<std::string> words = {"engram-keeper", "init"};
  const auto add = [&](std::string_view flag, const std::string& value) {
    if (!value.empty()) words.insert(words.end(), {fmt::format("--{}", flag), value});
  };
  add("name", request.cluster);
  std::vector<std::string> options;  // `init` gives them to every bucket
  for (const config::StoreLocation& store : access.stores) {
    add("store", store.location);
    if (options.empty()) options = store.options;
  }
  for (const std::string& option : options) add("store-option", option);
  const engine::Node* const sibling = Sibling(survey);
  const bool inherits = request.policy.empty() && sibling != nullptr;
  add("policy",
      inherits ? sibling->keeper->FindCluster(request.cluster)->policy.like : request.policy);
  if (node.keeper->listen != provision::kDefaultListen) add("listen", node.keeper->listen);
  if (GetsPod(node)) {
    words.emplace_back("--static-pod");
    add("image", image);
    return words;
  }
  const std::vector<std::string> endpoints = EndpointsFor(survey, node);
  add("endpoints", fmt::format("{}", fmt::join(endpoints, ",")));
  if (!endpoints.empty() && endpoints.front().starts_with("https:")) {
    add("cacert", node.setup.tls.ca_file);
    add("cert", node.setup.tls.cert_file);
    add("key", node.setup.tls.key_file);
  }
  words.emplace_back("--systemd");
  return words;
}

std::vector<engine::Task> SetUpKeeper(const engine::Node& node, std::vector<std::string> init,
                                      const provision::StoreAccess& access,
                                      std::shared_ptr<const NewKeys> keys,
                                      const std::string& token) {
  std::vector<engine::Task> tasks;
  const auto add = [&](auto action, const char* done = "") {
    tasks.push_back({node.name, node.destination, std::move(action), done});
  };
  if (!GetsPod(node) && !node.host.keeper_installed) add(provision::InstallKeeperUnit());
  const std::string& config = node.setup.keeper_config;
  const std::string folder = base::DirName(config);
  if (node.host.files.contains(config)) {
    add(engine::Script{
        fmt::format("[ ! -e {0} ] || mv --backup=numbered {0} {1}/.keeper.yaml.before-{2}\n",
                    config, folder, token)});
  }
  engine::Write credentials{.puts = {{.path = folder, .file = {.folder = true, .mode = 0700}}}};
  for (const provision::StoreFile& file : access.files) credentials.puts.push_back(file.put);
  add(std::move(credentials));

  const std::string by_hand = fmt::format(
      "# Write identity and signing.key, which the kit has endorsed, into {}\n"
      "{} --recipient KIT-RECIPIENT --kit-signer KIT-SIGNER",
      folder, ShellLine(init, text::ShellQuote));
  const auto run = [destination = node.destination, folder, token, keys = std::move(keys),
                    init = std::move(init)](const engine::Doing& doing) -> absl::Status {
    CHECK(!keys->kit_signer.empty());
    const engine::Remote& remote = doing.fleet.remote(destination);
    const std::vector<engine::Put> puts = {
        {base::JoinPath(folder, "identity"), {.content = keys->identity}, /*replace=*/true},
        {base::JoinPath(folder, "signing.key"), {.content = keys->signing_key}, /*replace=*/true}};
    RETURN_IF_ERROR(remote.Change(engine::kRunInput, {.input = engine::PutScript(puts, token)}));
    std::vector<std::string> words = init;
    for (const std::string& recipient : keys->kit_recipients)
      words.insert(words.end(), {"--recipient", recipient});
    words.insert(words.end(), {"--kit-signer", keys->kit_signer});
    return RunInit(doing, remote, words);
  };
  add(engine::Call{run, by_hand}, "set up");
  if (!GetsPod(node)) tasks.push_back(provision::StartKeeper(node));
  return tasks;
}

}  // namespace protect
