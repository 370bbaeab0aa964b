#include "provision/facts.h"

#include <fmt/format.h>

#include "provision/images_function.h"

namespace provision {
namespace {

constexpr char kHostFunctions[] = R"sh(PATH=/usr/local/bin:$PATH
daemons() {
  for name in $(grep -lx engram-keeper /proc/[0-9]*/comm 2>/dev/null); do
    words=${name%/comm}/cmdline
    grep -qszx run "$words" && ! grep -qszx drill "$words" || continue
    if [ $# = 0 ] || grep -qszF -- "$1" "$words" || ! grep -qsz -e ^--config -e '^-c$' "$words"; then
      name=${name#/proc/}
      echo "${name%/comm}"
    fi
  done
}
)sh";

constexpr char kInstallFacts[] =
    R"sh(if program=$(command -v engram-keeper) && version=$("$program" version 2>/dev/null); then
  fact programs_path "$program"
  fact programs_version "${version##* }"
  if [ -L /opt/engram ] && [ "$program" -ef /opt/engram/bin/engram-keeper ]; then fact programs_folder "$(readlink /opt/engram)"; fi
fi
if command -v tar >/dev/null && command -v gzip >/dev/null; then fact unpacks 1; fi
if command -v crictl >/dev/null; then fact crictl 1; fi
if { [ -d /etc/kubernetes/manifests ] || command -v kubelet >/dev/null; } && command -v ctr >/dev/null && listed=$(images ls 2>/dev/null); then
  fact containerd 1
  printf '%s\n' "$listed" | while read -r name _ digest _; do fact image "$name $digest"; done
fi
if [ -n "$(daemons)" ] && [ ! -e "$mark" ]; then fact keeper_current 1; fi
)sh";

}  // namespace

std::string HostFunctions() {
  return fmt::format("mark={}\n{}{}", kRestartMark, kHostFunctions, kImagesFunction);
}

std::string FactsScript() { return HostFunctions() + kInstallFacts; }

std::string FactOf(const engine::Node& node, const std::string& name) {
  const auto [first, end] = node.host.facts.equal_range(name);
  return first == end ? "" : first->second;
}

std::string ProgramsVersion(const engine::Node& node) { return FactOf(node, "programs_version"); }

bool HasPackage(const engine::Node& node) {
  const std::string path = FactOf(node, "programs_path");
  return path == "/usr/bin/engram-keeper" || path == "/bin/engram-keeper";
}

bool RestartIsDue(const engine::Node& node) { return !node.host.facts.contains("keeper_current"); }

}  // namespace provision
