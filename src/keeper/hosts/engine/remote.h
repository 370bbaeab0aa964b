// A host reached with ssh, or with a command in its place: scripts that run there as root, the
// host's one lock for all jobs, and connections to its ports. Blocking; const methods are
// thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/process.h"
#include "bundle/descriptor.h"

namespace engine {

inline constexpr base::Duration kCopyTimeout = std::chrono::hours(6);  // of a db or WAL file
inline constexpr char kDefaultSsh[] =
    "ssh -T -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=5 -o "
    "ServerAliveCountMax=4";

// One word of any POSIX shell that stands for exactly `text`. text::ShellQuote is for people: it
// writes a line feed in a form that dash does not read.
std::string Quote(std::string_view text);

// For Remote::Change. Leaves `script` on the host, which runs it when the job has ended in any way.
std::string AfterTheJob(const std::string& script);

struct Transfer {
  std::string_view input;
  std::string input_file;   // in place of `input`
  std::string output_file;  // gets the output, which is then not returned
  base::Duration timeout = std::chrono::minutes(5);
};

class Remote {
 public:
  // `ssh` is a shell command, which is given the destination and a command line. With kDefaultSsh,
  // a loopback destination needs no ssh.
  Remote(std::string ssh, std::string destination);
  ~Remote();  // releases the lock

  const std::string& destination() const { return destination_; }

  // Returns the script's output, of at most 64 MiB. A script can call `fail MESSAGE`. Errors have
  // the last line of its error output: Unavailable from ssh, else FailedPrecondition.
  absl::StatusOr<std::string> Run(const std::string& script, const Transfer& transfer = {}) const;

  // At least what a login takes: the time of the quickest Run so far.
  base::Duration login_time() const { return quickest_run_; }

  // Takes the lock, and waits for scripts that its last holder left running. The host releases it
  // when this process ends, or has been silent for a minute. AlreadyExists names the holder.
  absl::Status Lock(const std::string& run_id, const std::string& holder);
  bool locked() const { return !run_id_.empty(); }
  // As Run, but fails if the lock has passed to somebody else or the host has restarted.
  absl::Status Change(const std::string& script, const Transfer& transfer = {}) const;

  // Runs a script whose input and output are this socket.
  absl::StatusOr<std::unique_ptr<base::Process>> Attach(const std::string& script, int socket,
                                                        int error_fd) const;

 private:
  absl::StatusOr<std::vector<std::string>> Command(const std::string& script) const;

  const std::string ssh_;
  const std::string destination_;
  mutable std::atomic<base::Duration> quickest_run_{base::Duration(0)};
  std::string run_id_;  // not empty while it has the lock
  bundle::Descriptor lock_socket_;
  std::unique_ptr<base::Process> lock_session_;
  std::thread heartbeat_;
};

// A port on this machine's loopback address that leads to a port as a host sees it, so that only
// ssh has to get through. It takes connections of this user only. The remote outlives it.
class Tunnel {
 public:
  static absl::StatusOr<std::unique_ptr<Tunnel>> Open(const Remote& remote, const std::string& host,
                                                      const std::string& port);
  ~Tunnel();

  // "127.0.0.1:PORT".
  std::string address() const;

 private:
  Tunnel(bundle::Descriptor listener, int port) : listener_(std::move(listener)), port_(port) {}
  void Serve(const Remote& remote, const std::string& script) const;

  const bundle::Descriptor listener_;
  const int port_;
  std::thread thread_;
};

}  // namespace engine
