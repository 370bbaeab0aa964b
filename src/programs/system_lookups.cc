// Gives gRPC the system's name lookups, each on a thread of its own. The linker puts these in place
// of its calls of c-ares; docs/decisions/0080-programs-bring-their-libraries.md says why.
// gRPC makes a c-ares channel for each lookup, and serializes the calls for one channel.
#include <ares.h>
#include <netdb.h>
#include <resolv.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;

// A lookup that takes longer would use up the time of short calls. So its answer serves the next
// ones, while it is renewed.
constexpr auto kSlowLookup = std::chrono::milliseconds(300);
constexpr auto kSlowAnswerLifetime = std::chrono::minutes(5);
// The default of 5 s for a name server that is down is all that a command may take.
constexpr int kSecondsPerNameServer = 2;

struct Answer {
  int status = ARES_SUCCESS;
  std::shared_ptr<addrinfo> addresses;
};

// Both families at once, so that a name in /etc/hosts needs no DNS.
Answer LookUp(const std::string& name) {
  _res.retrans = 0;  // it may be that of an ended thread, which res_init would take as given
  if (::res_init() == 0 && _res.nscount > 1 && _res.retrans == RES_TIMEOUT) {
    _res.retrans = kSecondsPerNameServer;
    _res.retry *= 2;
  }
  const addrinfo hints{.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
  addrinfo* found = nullptr;
  const int error = ::getaddrinfo(name.c_str(), nullptr, &hints, &found);
  if (error != 0) return {error == EAI_AGAIN ? ARES_ETIMEOUT : ARES_ENOTFOUND, nullptr};
  return {ARES_SUCCESS, {found, ::freeaddrinfo}};
}

struct Query {
  int family = AF_UNSPEC;
  ares_host_callback done = nullptr;
  void* argument = nullptr;

  void Respond(const Answer& answer) const {
    std::vector<char*> addresses;
    for (const addrinfo* one = answer.addresses.get(); one != nullptr; one = one->ai_next) {
      if (one->ai_family != family) continue;
      addresses.push_back(
          family == AF_INET
              ? reinterpret_cast<char*>(&reinterpret_cast<sockaddr_in*>(one->ai_addr)->sin_addr)
              : reinterpret_cast<char*>(&reinterpret_cast<sockaddr_in6*>(one->ai_addr)->sin6_addr));
    }
    if (addresses.empty()) {
      return done(argument, answer.addresses ? ARES_ENODATA : answer.status, /*timeouts=*/0,
                  nullptr);
    }
    addresses.push_back(nullptr);
    hostent host{.h_addrtype = family, .h_addr_list = addresses.data()};
    done(argument, ARES_SUCCESS, /*timeouts=*/0, &host);
  }
};

// The queries of one channel, and the socket on which gRPC waits for their answer.
class Waiter {
 public:
  Waiter() { ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends_.data()); }
  ~Waiter() {
    if (socket() < 0) return;
    for (const int end : ends_) ::close(end);
  }
  Waiter(const Waiter&) = delete;
  Waiter& operator=(const Waiter&) = delete;

  // Negative if the process has too many files open.
  int socket() const { return ends_[0]; }
  bool waits() const { return !queries_.empty(); }
  void Add(const Query& query) { queries_.push_back(query); }

  // Once, on any thread.
  void Wake(const Answer& answer) {
    const std::lock_guard lock(mutex_);
    answer_ = answer;
    ::send(ends_[1], "", 1, MSG_NOSIGNAL);  // fails only if gRPC has given up
  }

  void RespondIfWoken() {
    if (char signal = 0; ::recv(socket(), &signal, 1, 0) != 1) return;
    const std::lock_guard lock(mutex_);
    Respond(answer_);
  }

  void Respond(const Answer& answer) {
    for (const Query& query : std::exchange(queries_, {})) query.Respond(answer);
  }

 private:
  std::array<int, 2> ends_{-1, -1};
  std::vector<Query> queries_;
  std::mutex mutex_;  // of answer_
  Answer answer_;
};

class Resolver {
 public:
  // Never destroyed, since its threads and gRPC's outlive main.
  static Resolver& Get() {
    static auto* const resolver = new Resolver;
    return *resolver;
  }

  std::shared_ptr<Waiter> Find(ares_channel channel) {
    const std::lock_guard lock(mutex_);
    const auto found = waiters_.find(channel);
    return found == waiters_.end() ? nullptr : found->second;
  }

  // A lookup outlives a client that gives up, and the next one joins it.
  std::shared_ptr<Waiter> FindOrAsk(ares_channel channel, const std::string& text) {
    const std::lock_guard lock(mutex_);
    std::shared_ptr<Waiter>& waiter = waiters_[channel];
    if (waiter != nullptr) return waiter;
    waiter = std::make_shared<Waiter>();

    Name& name = names_[text];
    if (Clock::now() < name.slow_answer_until) {
      waiter->Wake(name.slow_answer);
    } else {
      name.waiting.emplace_back(waiter);
    }
    if (!std::exchange(name.running, true)) std::thread(&Resolver::Run, this, text).detach();
    return waiter;
  }

  void Forget(ares_channel channel) {
    const std::lock_guard lock(mutex_);
    waiters_.erase(channel);
  }

 private:
  struct Name {
    bool running = false;
    std::vector<std::weak_ptr<Waiter>> waiting;
    Answer slow_answer;
    Clock::time_point slow_answer_until;
  };

  void Run(const std::string& text) {
    const Clock::time_point began = Clock::now();
    const Answer answer = LookUp(text);
    const Clock::time_point now = Clock::now();
    const bool keep = answer.status == ARES_SUCCESS && now - began > kSlowLookup;

    std::unique_lock lock(mutex_);
    const Name ended = std::exchange(
        names_[text],
        {.slow_answer = answer, .slow_answer_until = keep ? now + kSlowAnswerLifetime : now});
    lock.unlock();
    for (const std::weak_ptr<Waiter>& one : ended.waiting) {
      if (const std::shared_ptr<Waiter> waiter = one.lock()) waiter->Wake(answer);
    }
  }

  std::mutex mutex_;
  std::map<ares_channel, std::shared_ptr<Waiter>> waiters_;
  std::map<std::string, Name> names_;
};

}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names of --wrap
extern "C" {

void __real_ares_destroy(ares_channel channel);

void __wrap_ares_gethostbyname(ares_channel channel, const char* name, int family,
                               ares_host_callback done, void* argument) {
  const std::shared_ptr<Waiter> waiter = Resolver::Get().FindOrAsk(channel, name);
  waiter->Add({.family = family, .done = done, .argument = argument});
  if (waiter->socket() < 0) waiter->Respond({ARES_EFILE, nullptr});
}

// Returns a bit for each of `sockets` that is to be read.
int __wrap_ares_getsock(ares_channel channel, ares_socket_t* sockets, int /*capacity*/) {
  const std::shared_ptr<Waiter> waiter = Resolver::Get().Find(channel);
  if (waiter == nullptr || !waiter->waits()) return 0;
  sockets[0] = waiter->socket();
  return 1;
}

void __wrap_ares_process_fd(ares_channel channel, ares_socket_t /*readable*/,
                            ares_socket_t /*writable*/) {
  if (const std::shared_ptr<Waiter> waiter = Resolver::Get().Find(channel))
    waiter->RespondIfWoken();
}

void __wrap_ares_cancel(ares_channel channel) {
  if (const std::shared_ptr<Waiter> waiter = Resolver::Get().Find(channel))
    waiter->Respond({ARES_ECANCELLED, nullptr});
}

void __wrap_ares_destroy(ares_channel channel) {
  __wrap_ares_cancel(channel);
  Resolver::Get().Forget(channel);
  __real_ares_destroy(channel);
}

}  // extern "C"
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
