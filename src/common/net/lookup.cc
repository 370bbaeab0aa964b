#include "net/lookup.h"

#include <netdb.h>
#include <resolv.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <thread>
#include <utility>

#include "base/mutex.h"

namespace net {
namespace {

// The default of 5 s for a name server that is down is all that a command may take.
constexpr int kSecondsPerNameServer = 2;
// One lost packet must not cost the resolver's whole timeout.
constexpr base::Duration kAskAgainAfter = std::chrono::seconds(2);
constexpr int kThreadsPerNameMax = 4;
// The name of a new pod appears at any moment.
constexpr base::Duration kMissingLifetime = std::chrono::milliseconds(200);
constexpr base::Duration kResultLifetime = std::chrono::milliseconds(500);
// Addresses last twice as long as their lookup took, or each step of a start would wait again.
constexpr base::Duration kSlowResultLifetimeMax = std::chrono::seconds(5);
constexpr base::Duration kPatienceWithKnownAddresses = std::chrono::milliseconds(300);
constexpr base::Duration kCancelPollInterval = std::chrono::milliseconds(10);
constexpr size_t kIdleNamesMax = 1024;

// Both families at once, so that a name in /etc/hosts needs no DNS.
Addresses AskSystem(const std::string& host, int flags) {
  const addrinfo hints{.ai_flags = flags, .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
  addrinfo* found = nullptr;
  int error = ::getaddrinfo(host.c_str(), nullptr, &hints, &found);
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owner(found, ::freeaddrinfo);
  if (error == EAI_NONAME || error == EAI_NODATA) return absl::NotFoundError(::gai_strerror(error));

  std::vector<std::string> addresses;
  for (const addrinfo* one = found; one != nullptr && error == 0; one = one->ai_next) {
    std::array<char, NI_MAXHOST> text{};
    error = ::getnameinfo(one->ai_addr, one->ai_addrlen, text.data(), NI_MAXHOST, nullptr, 0,
                          NI_NUMERICHOST);
    addresses.emplace_back(text.data());
  }
  if (error == 0) return addresses;
  return absl::UnavailableError(::gai_strerror(error));
}

// For this thread.
void ShortenResolverTimeout() {
  // They may be those of an ended thread, which res_init would take as given.
  _res.retrans = 0;
  _res.retry = 0;
  if (::res_init() != 0 || _res.nscount < 2 || _res.retrans != RES_TIMEOUT) return;
  _res.retrans = kSecondsPerNameServer;
  _res.retry = std::min(2 * _res.retry, RES_MAXRETRY);
}

class Resolver {
 public:
  Lookup Start(const std::string& text) {
    const base::Duration now = base::SystemClock().Monotonic();
    const base::MutexLock lock(mutex_);
    if (names_.size() > kIdleNamesMax && !names_.contains(text))
      std::erase_if(names_, [](const auto& entry) { return entry.second.threads == 0; });

    Name& name = names_[text];
    if (!name.pending && now >= name.fresh_until) {
      name.promise = {};
      name.lookup = {.result = name.promise.get_future().share(), .begun = now};
      name.pending = true;
      name.ask_at = now;
    }
    if (name.pending && now >= name.ask_at && name.threads < kThreadsPerNameMax) {
      std::thread(&Resolver::Run, this, text).detach();
      ++name.threads;
      name.ask_at = now + kAskAgainAfter;
    }
    return name.lookup;
  }

  std::vector<std::string> Known(const std::string& text) {
    const base::MutexLock lock(mutex_);
    const auto found = names_.find(text);
    return found == names_.end() ? std::vector<std::string>() : found->second.known;
  }

 private:
  struct Name {
    std::promise<Addresses> promise;
    Lookup lookup;
    bool pending = false;  // the next thread that ends keeps the promise
    int threads = 0;
    base::Duration ask_at{};
    base::Duration fresh_until = base::Duration::min();
    std::vector<std::string> known;
  };

  void Run(const std::string& text) {
    ShortenResolverTimeout();
    Addresses addresses = AskSystem(text, /*flags=*/0);
    const bool is_missing = absl::IsNotFound(addresses.status());

    const base::MutexLock lock(mutex_);
    Name& name = names_[text];
    --name.threads;
    if (addresses.ok()) name.known = *addresses;
    if (is_missing) name.known.clear();
    if (!std::exchange(name.pending, false)) return;
    const base::Duration now = base::SystemClock().Monotonic();
    base::Duration lifetime = is_missing ? kMissingLifetime : kResultLifetime;
    if (addresses.ok())
      lifetime = std::clamp(2 * (now - name.lookup.begun), lifetime, kSlowResultLifetimeMax);
    name.fresh_until = now + lifetime;
    name.promise.set_value(std::move(addresses));
  }

  base::Mutex mutex_;
  std::map<std::string, Name> names_ ABSL_GUARDED_BY(mutex_);
};

Resolver& SharedResolver() {
  static auto* const resolver = new Resolver;  // never destroyed: its threads may outlive main
  return *resolver;
}

}  // namespace

Lookup LookUp(const std::string& host) {
  Addresses literal = AskSystem(host, AI_NUMERICHOST);
  if (!literal.ok()) return SharedResolver().Start(host);
  std::promise<Addresses> promise;
  promise.set_value(std::move(literal));
  return {.result = promise.get_future().share(), .begun = base::SystemClock().Monotonic()};
}

std::vector<std::string> KnownAddresses(const std::string& name) {
  return SharedResolver().Known(name);
}

Addresses AwaitAddresses(const std::string& host, base::Duration patience,
                         absl::FunctionRef<bool()> is_cancelled) {
  const Lookup lookup = LookUp(host);
  if (!lookup.done() && !KnownAddresses(host).empty())
    patience = std::min(patience, kPatienceWithKnownAddresses);
  while (!lookup.done() && base::SystemClock().Monotonic() - lookup.begun < patience) {
    if (is_cancelled()) return absl::CancelledError("interrupted");
    lookup.result.wait_for(kCancelPollInterval);
  }

  Addresses addresses =
      lookup.done() ? lookup.result.get() : absl::DeadlineExceededError("i/o timeout");
  if (addresses.ok()) return addresses;
  // DNS often runs in the cluster that is down.
  std::vector<std::string> known = KnownAddresses(host);
  return known.empty() ? addresses : std::move(known);
}

}  // namespace net
