#include "switchover/facts.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "bundle/unit.h"
#include "provision/facts.h"

namespace switchover {
namespace {

// A fact of a program is its path, and on further lines what it prints for --version.
constexpr char kSwitchFacts[] =
    R"sh(server_fact() { [ ! -x "$2" ] || fact "$1" "$(echo "$2"; "$2" --version 2>/dev/null)"; }
[ ! -e "$state/version" ] || fact moving_from "$(cat "$state/version")"
if [ -e "$settings" ]; then
  program=$(systemctl cat engram 2>/dev/null | sed -n -e "\,^# $drop_in\$,q" -e 's/^ExecStart=\(..*\)/\1/p' | tail -n 1)
  case $program in *' '*) ;; /*/engram) server_fact unit_program "$program" ;; esac
  if [ "$program" = "$link" ] && [ -L "$link" ]; then fact unit_link 1; fi
  for program in /opt/engram-*/bin/engram; do server_fact unpacked_server "$program"; done
  server_fact etcd_program "$(command -v etcd)"
fi
)sh";

std::vector<Program> ProgramsOfFact(const engine::Node& node, const std::string& name) {
  std::vector<Program> programs;
  const auto [first, end] = node.host.facts.equal_range(name);
  for (auto fact = first; fact != end; ++fact) {
    const std::string& text = fact->second;
    if (const std::optional<Server> server = ServerOfVersionOutput(text))
      programs.push_back({text.substr(0, text.find('\n')), *server});
  }
  return programs;
}

std::optional<Program> ProgramOfRelease(const std::vector<Program>& programs,
                                        const std::string& release) {
  const auto found = std::ranges::find_if(
      programs, [&](const Program& program) { return program.server.engram == release; });
  return found == programs.end() ? std::nullopt : std::optional(*found);
}

}  // namespace

std::string FactsScript() {
  return fmt::format("{}state={} settings={} drop_in={} link={}\n{}", provision::FactsScript(),
                     kMoveFolder, bundle::kUnitSettings, kEtcdDropIn, kServerLink, kSwitchFacts);
}

std::optional<Version> MovingFrom(const engine::Node& node) {
  if (!node.host.facts.contains("moving_from")) return std::nullopt;
  return VersionOf(provision::FactOf(node, "moving_from"));
}

std::optional<Program> UnitProgram(const engine::Node& node) {
  const std::vector<Program> programs = ProgramsOfFact(node, "unit_program");
  return programs.empty() ? std::nullopt : std::optional(programs.front());
}

bool UnitRunsLink(const engine::Node& node) { return node.host.facts.contains("unit_link"); }

std::optional<Program> UnpackedServer(const engine::Node& node, const std::string& release) {
  return ProgramOfRelease(ProgramsOfFact(node, "unpacked_server"), release);
}

std::optional<Program> InstalledEtcd(const engine::Node& node) {
  return ProgramOfRelease(ProgramsOfFact(node, "etcd_program"), "");
}

bundle::StaticPod ServerFlagsOf(const engine::Node& node) {
  const std::string path = node.setup.Definition();
  const std::string text = engine::ContentOf(node.host.files, path);
  if (node.setup.service == engine::Service::kUnit) return bundle::PodOfUnit(text);
  // A tar that was just written can be read.
  const std::vector<bundle::StaticPod> pods =
      bundle::StaticPodsOf(engine::TarOf({{path, {.content = text}}}).value_or(""))
          .value_or(std::vector<bundle::StaticPod>());
  const auto server = std::ranges::find_if(pods, &bundle::StaticPod::IsEtcd);
  return server == pods.end() ? bundle::StaticPod() : *server;
}

}  // namespace switchover
