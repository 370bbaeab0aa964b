#include "api/web_pages.h"

#include <algorithm>
#include <string_view>

namespace api {
namespace {

bool IsPlainLoopback(const net::ConnectionInfo& connection) {
  return !connection.tls && IsFromLoopback(connection);
}

// WebSocket libraries send the URL that they call. Any other name may have been rebound.
bool IsOwnOrigin(std::string_view origin, const net::ConnectionInfo& connection) {
  const std::string& address = connection.local_address;
  return origin == "http://" + address ||
         origin == "http://localhost:" + address.substr(address.rfind(':') + 1);
}

// A page can change Accept-Language, but not remove it.
bool HasBrowserHeader(const net::HttpExchange& exchange) {
  return std::ranges::any_of(exchange.headers(), [](const net::Header& header) {
    return net::EqualsIgnoringCase(header.name, "Origin") ||
           net::EqualsIgnoringCase(header.name, "Accept-Language");
  });
}

// A page's GET of its own name has no Origin, and that name may have been rebound. An address or
// `localhost` cannot be. Some libraries send a browser's headers, so health checks are left alone.
std::string PageOriginOf(const net::HttpExchange& exchange) {
  const std::string_view origin = exchange.header("Origin");
  const bool tells_much = exchange.path() == "/metrics" || exchange.path().starts_with("/debug/");
  if (!origin.empty() || !tells_much || !HasBrowserHeader(exchange)) return std::string(origin);
  const std::string host(exchange.host());
  const std::string name = host.substr(0, host.find(':'));
  const bool is_address =
      name.starts_with('[') || name.find_first_not_of("0123456789.") == std::string::npos;
  return is_address || name == "localhost" ? "" : "http://" + host;
}

}  // namespace

bool IsFromLoopback(const net::ConnectionInfo& connection) {
  const std::string& ip = connection.remote_ip;
  return ip.starts_with("127.") || ip == "::1" || ip.starts_with("::ffff:127.");
}

bool IsFromForeignPage(const net::HttpExchange& exchange, const std::vector<std::string>& allowed) {
  const std::string origin = PageOriginOf(exchange);
  const net::ConnectionInfo& connection = exchange.connection();
  if (origin.empty() || !IsPlainLoopback(connection) || IsOwnOrigin(origin, connection))
    return false;
  // --cors wants a port, and browsers leave out the usual one.
  const std::string with_port = origin + (origin.starts_with("https:") ? ":443" : ":80");
  return std::ranges::none_of(allowed, [&](const std::string& entry) {
    return entry == "*" || entry == origin || entry == with_port;
  });
}

bool IsFromLocalBrowser(const net::HttpExchange& exchange) {
  return IsPlainLoopback(exchange.connection()) && HasBrowserHeader(exchange);
}

}  // namespace api
