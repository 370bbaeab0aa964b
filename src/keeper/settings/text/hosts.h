// Tells a client's own requests to a loopback port from those that a web page made its browser
// send. Pure functions; any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace text {

// Whether a Host header names localhost or an IP address, which DNS rebinding cannot use, or one of
// `names`, which are in lower case.
bool IsOwnHost(std::string_view host, const std::vector<std::string>& names = {});

// Whether an Origin header is absent or names that host. Either scheme will do, since a proxy in
// front may have terminated TLS.
bool IsOwnOrigin(std::string_view origin, std::string_view host);

}  // namespace text
