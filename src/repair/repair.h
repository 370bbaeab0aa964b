// Replaces the db of a stopped member by one on which a majority of the voters agrees. The method
// and its reasons are in docs/internals/repair.md. Blocking; one thread.
#pragma once

#include <chrono>
#include <string>

#include "absl/status/status.h"
#include "base/clock.h"
#include "member/options.h"
#include "net/http_client.h"

namespace repair {

struct Options {
  net::HttpClientOptions peer_client;
  std::string token;  // of the Voucher on this member's peer port
  // No new attempt begins after this time.
  base::Duration patience = std::chrono::seconds(30);
};

// The error says why no db can be installed; the member's own db and WAL are then as before.
absl::Status ReplaceDb(const member::MemberOptions& member, const Options& options,
                       const net::Interrupt& interrupt);

}  // namespace repair
