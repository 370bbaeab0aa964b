// AWS Signature Version 4 for S3. A pure function; any thread.
//
// libcurl can sign, but the result depends on its version: 7.88 sorts whole header lines instead of
// names, which is wrong where one name begins with another.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/sha256.h"
#include "stores/s3_credentials.h"

namespace stores {

struct UnsignedRequest {
  std::string_view method;
  // With a path, and a sorted query in which each name has its '='; both percent-encoded.
  std::string_view url;
  std::vector<std::string> headers;  // "name: value", each name once
  base::Digest body_sha256{};
};

// Returns every header to send, all of them signed: the request's own, host, x-amz-date,
// x-amz-content-sha256, the session token if there is one, and last authorization.
std::vector<std::string> SignedHeaders(const UnsignedRequest& request,
                                       const S3Credentials& credentials, std::string_view region,
                                       base::Duration now);

}  // namespace stores
