// Makes glibc return every line of /etc/hosts that has a name, as Go does. Most systems say so in
// /etc/host.conf, but an image has none. The environment is safe to change before main.
#include <cstdlib>

namespace {

[[maybe_unused]] const int kAllLinesOfHosts = ::setenv("RESOLV_MULTI", "on", /*overwrite=*/0);

}  // namespace
