// Gives gRPC the system's name lookups, each on a thread of its own. The linker puts these in place
// of its calls of c-ares; docs/decisions/0080-programs-bring-their-libraries.md says why.
// gRPC makes a c-ares channel for each name, and serializes the calls for one channel.
#include <ares.h>
#include <netdb.h>
#include <resolv.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace {

// The default of 5 s for a name server that is down is all that a call may take.
constexpr int kNameServerSecondsMax = 2;

struct Query {
  int family = AF_UNSPEC;
  ares_host_callback done = nullptr;
  void* argument = nullptr;
};

// One lookup serves the queries of both families, so a name in /etc/hosts needs no DNS.
class Lookup {
 public:
  Lookup() { ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends_.data()); }
  ~Lookup() {
    if (found_ != nullptr) ::freeaddrinfo(found_);
    if (socket() < 0) return;
    for (const int end : ends_) ::close(end);
  }
  Lookup(const Lookup&) = delete;
  Lookup& operator=(const Lookup&) = delete;

  // Becomes readable when Run has ended. Negative if the process has too many files open.
  int socket() const { return ends_[0]; }
  bool awaited() const { return !queries_.empty(); }
  void Add(const Query& query) { queries_.push_back(query); }

  // On its own thread.
  void Run(const std::string& name) {
    if (::res_init() == 0) _res.retrans = std::min(_res.retrans, kNameServerSecondsMax);
    const addrinfo hints{.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    error_ = ::getaddrinfo(name.c_str(), nullptr, &hints, &found_);
    ended_ = true;
    ::send(ends_[1], "", 1, MSG_NOSIGNAL);  // fails only if gRPC has given up
  }

  void DeliverIfEnded() {
    char signal = 0;
    if (::recv(socket(), &signal, 1, 0) != 1 || !ended_) return;
    if (error_ != 0) return Fail(error_ == EAI_AGAIN ? ARES_ETIMEOUT : ARES_ENOTFOUND);
    for (const Query& query : std::exchange(queries_, {})) Deliver(query);
  }

  void Fail(int status) {
    for (const Query& query : std::exchange(queries_, {}))
      query.done(query.argument, status, /*timeouts=*/0, nullptr);
  }

 private:
  void Deliver(const Query& query) const {
    std::vector<char*> addresses;
    for (const addrinfo* one = found_; one != nullptr; one = one->ai_next) {
      if (one->ai_family != query.family) continue;
      addresses.push_back(
          query.family == AF_INET
              ? reinterpret_cast<char*>(&reinterpret_cast<sockaddr_in*>(one->ai_addr)->sin_addr)
              : reinterpret_cast<char*>(&reinterpret_cast<sockaddr_in6*>(one->ai_addr)->sin6_addr));
    }
    if (addresses.empty()) return query.done(query.argument, ARES_ENODATA, /*timeouts=*/0, nullptr);
    addresses.push_back(nullptr);
    hostent host{.h_addrtype = query.family, .h_addr_list = addresses.data()};
    query.done(query.argument, ARES_SUCCESS, /*timeouts=*/0, &host);
  }

  std::array<int, 2> ends_{-1, -1};
  std::vector<Query> queries_;
  std::atomic<bool> ended_{false};  // publishes the next two
  int error_ = 0;
  addrinfo* found_ = nullptr;
};

class Lookups {
 public:
  // Never destroyed, since gRPC's threads outlive main.
  static Lookups& All() {
    static auto* const all = new Lookups;
    return *all;
  }

  std::shared_ptr<Lookup> Find(ares_channel channel) {
    const std::lock_guard lock(mutex_);
    const auto found = by_channel_.find(channel);
    return found == by_channel_.end() ? nullptr : found->second;
  }

  std::shared_ptr<Lookup> FindOrStart(ares_channel channel, const char* name) {
    const std::lock_guard lock(mutex_);
    std::shared_ptr<Lookup>& lookup = by_channel_[channel];
    if (lookup != nullptr) return lookup;
    lookup = std::make_shared<Lookup>();
    if (lookup->socket() >= 0) std::thread(&Lookup::Run, lookup, std::string(name)).detach();
    return lookup;
  }

  void Forget(ares_channel channel) {
    const std::lock_guard lock(mutex_);
    by_channel_.erase(channel);
  }

 private:
  std::mutex mutex_;
  std::map<ares_channel, std::shared_ptr<Lookup>> by_channel_;
};

}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names of --wrap
extern "C" {

void __real_ares_destroy(ares_channel channel);

void __wrap_ares_gethostbyname(ares_channel channel, const char* name, int family,
                               ares_host_callback done, void* argument) {
  const std::shared_ptr<Lookup> lookup = Lookups::All().FindOrStart(channel, name);
  lookup->Add({.family = family, .done = done, .argument = argument});
  if (lookup->socket() < 0) lookup->Fail(ARES_EFILE);
}

// Returns a bit for each of `sockets` that is to be read.
int __wrap_ares_getsock(ares_channel channel, ares_socket_t* sockets, int /*capacity*/) {
  const std::shared_ptr<Lookup> lookup = Lookups::All().Find(channel);
  if (lookup == nullptr || !lookup->awaited()) return 0;
  sockets[0] = lookup->socket();
  return 1;
}

void __wrap_ares_process_fd(ares_channel channel, ares_socket_t /*readable*/,
                            ares_socket_t /*writable*/) {
  if (const std::shared_ptr<Lookup> lookup = Lookups::All().Find(channel)) lookup->DeliverIfEnded();
}

void __wrap_ares_cancel(ares_channel channel) {
  if (const std::shared_ptr<Lookup> lookup = Lookups::All().Find(channel))
    lookup->Fail(ARES_ECANCELLED);
}

void __wrap_ares_destroy(ares_channel channel) {
  __wrap_ares_cancel(channel);
  Lookups::All().Forget(channel);
  __real_ares_destroy(channel);
}

}  // extern "C"
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
