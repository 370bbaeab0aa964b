// gRPC asks c-ares for a name's IPv4 and IPv6 addresses, and waits for both. So a name that
// /etc/hosts lists in one family would wait for DNS in the other. The linker puts this in between.
#include <ares.h>
#include <netdb.h>

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the names of --wrap
extern "C" decltype(ares_gethostbyname) __real_ares_gethostbyname;

extern "C" void __wrap_ares_gethostbyname(ares_channel channel, const char* name, int family,
                                          ares_host_callback done, void* argument) {
  hostent* listed = nullptr;
  if (ares_gethostbyname_file(channel, name, AF_UNSPEC, &listed) != ARES_SUCCESS)
    return __real_ares_gethostbyname(channel, name, family, done, argument);
  ares_free_hostent(listed);

  const int status = ares_gethostbyname_file(channel, name, family, &listed);
  done(argument, status, /*timeouts=*/0, listed);
  ares_free_hostent(listed);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
