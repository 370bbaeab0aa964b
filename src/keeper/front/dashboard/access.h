// Which requests the dashboard serves. Immutable after construction; thread-safe.
//
// The API takes the token as `Authorization: Bearer` only. A browser cannot send that header when
// it loads a page, so the page's files, which hold no data, take a cookie derived from the token.
// The cookie never opens the API: browsers send it to every other port of the same host as well.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "base/random.h"

namespace dashboard {

// 16 to 256 letters, digits and - . _ ~ + / =, without the blanks around them. The errors of
// vault::ReadSecret, and InvalidArgument.
absl::StatusOr<std::string> ReadToken(base::Files& files, const std::string& path);
std::string NewToken(base::Random& random);

// Header values; empty where absent.
struct RequestHead {
  std::string_view method;
  std::string_view host;
  std::string_view origin;
  std::string_view fetch_site;  // Sec-Fetch-Site
  std::string_view authorization;
  std::string cookies;  // all Cookie headers, joined by semicolons
};

struct Refusal {
  int status = 0;  // of HTTP; 0: not refused
  std::string why;
};

class Access {
 public:
  // `hosts` are lower case. localhost and IP addresses, which DNS rebinding cannot use, always
  // pass.
  Access(std::string token, std::vector<std::string> hosts);

  // For every request: its host, origin and method.
  Refusal Screen(const RequestHead& head) const;
  Refusal AuthorizeApi(const RequestHead& head) const;
  bool MayLoadFiles(const RequestHead& head) const;

  bool IsToken(std::string_view given) const;
  // "name=value" for a browser that has shown the token.
  const std::string& cookie() const { return cookie_; }

 private:
  bool HasBearerToken(const RequestHead& head) const;

  const std::string token_;
  const std::vector<std::string> hosts_;
  const std::string cookie_;
};

}  // namespace dashboard
