// ctr must talk to the containerd of the kubelet, which need not be at the usual socket. Internal
// to this folder.
#pragma once

namespace provision {

// Sets $runtime to that socket, and defines `images`, which is `ctr images` there.
inline constexpr char kImagesFunction[] =
    R"sh(runtime=$(cat /var/lib/kubelet/kubeadm-flags.env /var/lib/kubelet/instance-config.yaml /var/lib/kubelet/config.yaml 2>/dev/null |
  sed -n 's,.*\(container-runtime-endpoint=\|containerRuntimeEndpoint: *\)"*unix://\([^ "]*\).*,\2,p' | head -n 1)
images() { ctr ${runtime:+--address "$runtime"} -n k8s.io images "$@"; }
)sh";

}  // namespace provision
