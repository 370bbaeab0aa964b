#include "client/endpoint.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <utility>

#include "base/urls.h"

namespace client {
namespace {

std::string_view Trim(std::string_view text) {
  const size_t first = text.find_first_not_of(" \t\r\n");
  if (first == std::string_view::npos) return {};
  return text.substr(first, text.find_last_not_of(" \t\r\n") - first + 1);
}

// `prefix` is in lower case; schemes may be written in any.
bool ConsumePrefix(std::string_view& text, std::string_view prefix) {
  const bool same = text.size() >= prefix.size() &&
                    std::equal(prefix.begin(), prefix.end(), text.begin(), [](char a, char b) {
                      return a == std::tolower(static_cast<unsigned char>(b));
                    });
  if (!same) return false;
  text.remove_prefix(prefix.size());
  return true;
}

std::string HostOf(std::string_view host_port) {
  if (!host_port.empty() && host_port.front() == '[') {
    const size_t end = host_port.find(']');
    if (end != std::string_view::npos) return std::string(host_port.substr(1, end - 1));
  }
  return std::string(host_port.substr(0, host_port.rfind(':')));
}

Endpoint UnixEndpoint(std::string_view typed, std::string_view path, EndpointSecurity security) {
  Endpoint endpoint{.typed = std::string(typed), .security = security};
  endpoint.target = "unix:" + std::string(path);
  // A path with slashes is no legal authority; grpc then says "localhost".
  if (path.find('/') == std::string_view::npos) endpoint.authority = std::string(path);
  endpoint.host = HostOf(path);
  return endpoint;
}

}  // namespace

Endpoint ParseEndpoint(std::string_view text) {
  const std::string_view typed = Trim(text);
  std::string_view rest = typed;
  if (ConsumePrefix(rest, "unix:///@")) {
    return {.typed = std::string(typed),
            .target = "unix-abstract:" + std::string(rest),
            .security = EndpointSecurity::kNever};
  }
  if (ConsumePrefix(rest, "unixs://") || ConsumePrefix(rest, "unixs:")) {
    return UnixEndpoint(typed, rest, EndpointSecurity::kAlways);
  }
  if (ConsumePrefix(rest, "unix://") || ConsumePrefix(rest, "unix:")) {
    return UnixEndpoint(typed, rest, EndpointSecurity::kNever);
  }
  Endpoint endpoint{.typed = std::string(typed)};
  if (ConsumePrefix(rest, "https://")) {
    endpoint.security = EndpointSecurity::kAlways;
  } else if (ConsumePrefix(rest, "http://")) {
    endpoint.security = EndpointSecurity::kNever;
  }
  if (endpoint.security != EndpointSecurity::kAsConfigured) {
    rest = rest.substr(0, rest.find('/'));
    rest = rest.substr(rest.rfind('@') + 1);  // a user in a URL means nothing here
  }
  endpoint.authority = std::string(rest);
  endpoint.host = HostOf(rest);
  const size_t colon = rest.find(':', endpoint.host.size() + (rest.starts_with('[') ? 2 : 0));
  endpoint.port = colon == std::string_view::npos ? "443" : rest.substr(colon + 1);
  if (endpoint.port == "https") endpoint.port = "443";
  if (endpoint.port == "http") endpoint.port = "80";
  // gRPC looks nothing up for an address, and knows its spellings in a URL.
  if (base::IsIpLiteral(endpoint.host)) endpoint.target = "dns:///" + std::string(rest);
  // Go takes an IPv4 address in brackets too, and gRPC does not.
  if (!endpoint.needs_lookup() && rest.starts_with('[') &&
      endpoint.host.find(':') == std::string::npos) {
    endpoint.target = TargetOf({endpoint.host}, endpoint.port);
  }
  // Not every root has an /etc/hosts.
  if (ConsumePrefix(rest, "localhost:")) {
    endpoint.target = TargetOf({"127.0.0.1", "::1"}, endpoint.port);
  }
  return endpoint;
}

std::string TargetOf(const std::vector<std::string>& addresses, std::string_view port) {
  const auto is_v4 = [](const std::string& text) { return text.find(':') == std::string::npos; };
  const bool only_v4 = std::ranges::all_of(addresses, is_v4);
  std::string target = only_v4 ? "ipv4" : "ipv6";
  char separator = ':';
  for (std::string address : addresses) {
    // A target is a URI, so the % before a zone is escaped.
    if (const size_t zone = address.find('%'); zone != std::string::npos) {
      address.insert(zone + 1, "25");
    }
    // One list can hold both families only as IPv6.
    if (!only_v4) address = fmt::format("[{}{}]", is_v4(address) ? "::ffff:" : "", address);
    target += fmt::format("{}{}:{}", std::exchange(separator, ','), address, port);
  }
  return target;
}

}  // namespace client
