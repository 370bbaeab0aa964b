#include "peer/prober.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"

namespace peer {
namespace {

// Less than the 5 s after which a member closes an idle connection.
constexpr base::Duration kProbeInterval = std::chrono::seconds(4);
// Until two probes were sent: a frozen leader is found only once its round trip is known.
constexpr base::Duration kFirstProbesInterval = std::chrono::milliseconds(200);
constexpr size_t kProbeResponseBytesMax = 4 << 10;

}  // namespace

Prober::Prober(const Link& link, raft::NodeId remote, const UrlPicker& urls,
               const Activity& activity)
    : link_(link), remote_(remote), urls_(urls), activity_(activity), thread_([this] {
        ThreadMain();
      }) {}

Prober::~Prober() {
  interrupt_.Set();
  thread_.join();
}

std::optional<base::Duration> Prober::round_trip() const {
  const base::Duration measured = round_trip_;
  if (measured == base::Duration::max()) return std::nullopt;
  return measured;
}

void Prober::ThreadMain() {
  std::string connected_to;
  base::Duration previous = base::Duration::max();
  for (uint64_t sent = 0; !interrupt_.WaitFor(sent < 2 ? kFirstProbesInterval : kProbeInterval);) {
    // A member that is down is reported by its streams.
    const auto url = urls_.Pick();
    if (!url || !activity_.since()) continue;
    if (url->Text() != connected_to) client_.reset();
    connected_to = url->Text();

    const absl::StatusOr<base::Duration> took = Probe(*url);
    ++sent;
    if (took.ok()) {
      round_trip_ = std::min(*took, std::exchange(previous, *took));
      link_.options.metrics.OnRoundTrip(remote_, *took);
      continue;
    }
    client_.reset();
    // The slowest round trips must not be the ones that the metric misses.
    if (absl::IsDeadlineExceeded(took.status()))
      link_.options.metrics.OnRoundTrip(remote_, link_.options.read_timeout);
    LOG_DEBUG("failed to probe a peer", {"remote-peer-id", base::IdToHex(remote_)},
              {"error", took.status()});
  }
}

absl::StatusOr<base::Duration> Prober::Probe(const base::Url& url) {
  if (client_ == nullptr || !client_->reusable()) {
    ASSIGN_OR_RETURN(client_, net::HttpClient::Connect(url, link_.options.client, interrupt_));
    client_->set_timeout(link_.options.read_timeout);
  }
  const base::Duration begun = base::SystemClock().Monotonic();
  RETURN_IF_ERROR(client_->SendRequest({.target = "/raft/probing"}));
  ASSIGN_OR_RETURN(const net::HttpResponseHead head, client_->ReadHead());
  RETURN_IF_ERROR(client_->ReadBody(kProbeResponseBytesMax).status());
  if (head.status != 200)
    return base::MakeStatus(absl::StatusCode::kUnavailable, "status {}", head.status);
  return base::SystemClock().Monotonic() - begun;
}

}  // namespace peer
