// Arbitrary bytes as what `switch` reads from hosts: a member's manifest, kubeadm's configuration,
// a server's metrics and --version, and an image's name.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>

#include "base/check.h"
#include "switchover/kubeadm_config.h"
#include "switchover/manifest.h"
#include "switchover/server.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string input(reinterpret_cast<const char*>(data), size);
  for (const auto& server :
       {switchover::ServerOfMetrics(input), switchover::ServerOfVersionOutput(input)}) {
    CHECK(!server || switchover::VersionOf(server->etcd) != switchover::Version());
  }
  if (const auto image = switchover::ParseImageName(input)) CHECK(image->Text() == input);

  for (const char* name : {"example/etcd:3.6.5-0", "example/etcd:3.7.3-engram.0.4.0"}) {
    const switchover::ImageName image = *switchover::ParseImageName(name);
    if (const auto moved = switchover::MovePod(input, image); moved.ok())
      CHECK(moved->pod.image == name && !moved->pod.command.empty());
    const nlohmann::json config_map = {{"data", {{"ClusterConfiguration", input}}}};
    if (const auto patch = switchover::KubeadmPatch(config_map, {image, "/record", ""}); patch.ok())
      CHECK(patch->is_null() || patch->contains("data"));
  }
  return 0;
}
