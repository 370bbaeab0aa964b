#include "client/lookup.h"

#include <netdb.h>
#include <resolv.h>
#include <sys/socket.h>

#include <array>
#include <map>
#include <memory>
#include <thread>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"

namespace client {
namespace {

// The default of 5 s for a name server that is down is all that a command may take.
constexpr int kSecondsPerNameServer = 2;

// Both families at once, so that a name in /etc/hosts needs no DNS.
Addresses AskSystem(const std::string& name, bool* is_missing) {
  _res.retrans = 0;  // it may be that of an ended thread, which res_init would take as given
  if (::res_init() == 0 && _res.nscount > 1 && _res.retrans == RES_TIMEOUT) {
    _res.retrans = kSecondsPerNameServer;
    _res.retry *= 2;
  }
  const addrinfo hints{.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
  addrinfo* found = nullptr;
  int error = ::getaddrinfo(name.c_str(), nullptr, &hints, &found);
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owner(found, ::freeaddrinfo);
  *is_missing = error == EAI_NONAME || error == EAI_NODATA;

  std::vector<std::string> addresses;
  for (const addrinfo* one = found; one != nullptr && error == 0; one = one->ai_next) {
    std::array<char, NI_MAXHOST> text{};
    error = ::getnameinfo(one->ai_addr, one->ai_addrlen, text.data(), NI_MAXHOST, nullptr, 0,
                          NI_NUMERICHOST);
    addresses.emplace_back(text.data());
  }
  if (error == 0) return addresses;
  return base::MakeStatus(absl::StatusCode::kUnavailable, "DNS resolution failed for {}: {}", name,
                          ::gai_strerror(error));
}

class Resolver {
 public:
  std::shared_future<Addresses> Start(const std::string& text) {
    const base::MutexLock lock(mutex_);
    Name& name = names_[text];
    if (!name.running.valid()) {
      std::promise<Addresses> result;
      name.running = result.get_future().share();
      std::thread(&Resolver::Run, this, text, std::move(result)).detach();
    }
    return name.running;
  }

  std::vector<std::string> Known(const std::string& text) {
    const base::MutexLock lock(mutex_);
    return names_[text].known;
  }

 private:
  struct Name {
    std::shared_future<Addresses> running;
    std::vector<std::string> known;
  };

  void Run(const std::string& text, std::promise<Addresses> result) {
    bool is_missing = false;
    Addresses addresses = AskSystem(text, &is_missing);

    const base::MutexLock lock(mutex_);
    Name& name = names_[text];
    name.running = {};
    if (addresses.ok()) name.known = *addresses;
    if (is_missing) name.known.clear();
    result.set_value(std::move(addresses));
  }

  base::Mutex mutex_;
  std::map<std::string, Name> names_ ABSL_GUARDED_BY(mutex_);
};

Resolver& SharedResolver() {
  static auto* const resolver = new Resolver;  // never destroyed: its threads may outlive main
  return *resolver;
}

}  // namespace

std::shared_future<Addresses> LookUp(const std::string& name) {
  return SharedResolver().Start(name);
}

std::vector<std::string> KnownAddresses(const std::string& name) {
  return SharedResolver().Known(name);
}

}  // namespace client
