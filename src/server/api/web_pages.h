// Keeps web pages away from ports that nothing protects but their loopback address: a browser on
// the host sends them any page's requests. See docs/decisions/0161. Loop thread of the exchange.
#pragma once

#include <string>
#include <vector>

#include "net/http.h"

namespace api {

bool IsFromLoopback(const net::ConnectionInfo& connection);

// Whether the request came over plain loopback, from an origin that is neither this port's own nor
// among `allowed`, where "*" stands for all.
bool IsFromForeignPage(const net::HttpExchange& exchange, const std::vector<std::string>& allowed);

// Whether a browser sent the request over plain loopback. After DNS rebinding, a page's GET has no
// Origin, and the peer port sends data in response to GET.
bool IsFromLocalBrowser(const net::HttpExchange& exchange);

}  // namespace api
