#include "stores/sigv4.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <map>

#include "base/check.h"
#include "base/time_text.h"
#include "vault/crypto.h"
#include "vault/key_text.h"

namespace stores {
namespace {

struct UrlParts {
  std::string_view host;  // with its port, unless that is the scheme's
  std::string_view path;
  std::string_view query;
};

UrlParts SplitUrl(std::string_view url) {
  const std::string_view default_port = url.starts_with("https:") ? ":443" : ":80";
  const size_t host = url.find("://") + 3;
  const size_t path = url.find('/', host);
  CHECK(path != std::string_view::npos);
  const size_t query = std::min(url.find('?', path), url.size());
  UrlParts parts{.host = url.substr(host, path - host),
                 .path = url.substr(path, query - path),
                 .query = url.substr(std::min(query + 1, url.size()))};
  if (parts.host.ends_with(default_port)) parts.host.remove_suffix(default_port.size());
  return parts;
}

// Trimmed, and with one space for each run of blanks.
std::string CanonicalValue(std::string_view value) {
  std::string out;
  for (const char c : vault::Trimmed(value)) {
    const bool blank = std::isspace(static_cast<unsigned char>(c)) != 0;
    if (!blank || !out.ends_with(' ')) out.push_back(blank ? ' ' : c);
  }
  return out;
}

}  // namespace

std::vector<std::string> SignedHeaders(const UnsignedRequest& request,
                                       const S3Credentials& credentials, std::string_view region,
                                       base::Duration now) {
  const UrlParts url = SplitUrl(request.url);
  const std::string time = base::CompactUtc(now);
  const std::string body_sha256 = base::DigestToHex(request.body_sha256);
  std::map<std::string, std::string> headers{
      {"host", std::string(url.host)}, {"x-amz-content-sha256", body_sha256}, {"x-amz-date", time}};
  if (!credentials.session_token.empty()) {
    headers["x-amz-security-token"] = CanonicalValue(credentials.session_token.view());
  }
  for (const std::string& line : request.headers) {
    const size_t colon = line.find(':');
    std::string name = line.substr(0, colon);
    for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    const bool is_new = headers.emplace(name, CanonicalValue(line.substr(colon + 1))).second;
    CHECK(is_new);
  }

  std::vector<std::string> lines;
  std::string canonical = fmt::format("{}\n{}\n{}\n", request.method, url.path, url.query);
  std::string names;
  for (const auto& [name, value] : headers) {
    lines.push_back(fmt::format("{}: {}", name, value));
    canonical += fmt::format("{}:{}\n", name, value);
    names += (names.empty() ? "" : ";") + name;
  }
  canonical += fmt::format("\n{}\n{}", names, body_sha256);

  const std::string day = time.substr(0, 8);
  const std::string scope = fmt::format("{}/{}/s3/aws4_request", day, region);
  const std::string to_sign = fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", time, scope,
                                          base::DigestToHex(base::Sha256(canonical)));
  const vault::Secret secret(fmt::format("AWS4{}", credentials.secret_key.view()));
  base::Digest mac = vault::HmacSha256(vault::AsBytes(secret.view()), day);
  for (const std::string_view next :
       std::initializer_list<std::string_view>{region, "s3", "aws4_request", to_sign}) {
    mac = vault::HmacSha256(mac, next);
  }
  lines.push_back(fmt::format(
      "authorization: AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}",
      credentials.access_key, scope, names, base::DigestToHex(mac)));
  return lines;
}

}  // namespace stores
