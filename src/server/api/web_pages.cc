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

}  // namespace

bool IsFromLoopback(const net::ConnectionInfo& connection) {
  const std::string& ip = connection.remote_ip;
  return ip.starts_with("127.") || ip == "::1" || ip.starts_with("::ffff:127.");
}

bool IsFromForeignPage(const net::HttpExchange& exchange, const std::vector<std::string>& allowed) {
  const std::string origin(exchange.header("Origin"));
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
  // A page can change Accept-Language, but not remove it.
  const auto is_a_browsers = [](const net::Header& header) {
    return net::EqualsIgnoringCase(header.name, "Origin") ||
           net::EqualsIgnoringCase(header.name, "Accept-Language");
  };
  return IsPlainLoopback(exchange.connection()) &&
         std::ranges::any_of(exchange.headers(), is_a_browsers);
}

}  // namespace api
