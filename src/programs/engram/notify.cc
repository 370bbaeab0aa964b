#include "notify.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <string_view>

#include "base/log.h"

namespace engram {

// sd_notify(3) without its library: one datagram.
void NotifyReady() {
  LOG_INFO("notifying init daemon");
  const char* path = std::getenv("NOTIFY_SOCKET");
  if (path != nullptr && *path != '\0') {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    std::strncpy(address.sun_path, path, sizeof address.sun_path - 1);
    const socklen_t length =
        static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + std::strlen(address.sun_path));
    if (address.sun_path[0] == '@') address.sun_path[0] = '\0';
    const int fd = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    static constexpr std::string_view kMessage = "READY=1";
    const bool sent = fd >= 0 && ::sendto(fd, kMessage.data(), kMessage.size(), MSG_NOSIGNAL,
                                          reinterpret_cast<const sockaddr*>(&address),
                                          length) == static_cast<ssize_t>(kMessage.size());
    if (!sent) LOG_ERROR("failed to notify systemd for readiness", {"error", std::strerror(errno)});
    if (fd >= 0) ::close(fd);
    if (!sent) return;
  }
  LOG_INFO("successfully notified init daemon");
}

}  // namespace engram
