// The shell scripts that a recovery runs on hosts, and the parsers of their output. Each script can
// be cut off anywhere and repeated. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/config.h"
#include "recover/roster.h"

namespace recover {

// Runs a script that arrives as input, so that the secrets in it are on no command line. One that
// is cut short does nothing.
inline constexpr char kRunInput[] = R"sh(input=$(cat); eval "$input")sh";

// For kRunInput. Prints the host's name, addresses, journal and files: the usual ones, those of
// `bundles`, and `more`.
std::string ReadHostScript(const std::vector<Bundle>& bundles,
                           const std::set<std::string>& more = {});
// Fails if the host's clock is more than five minutes from `now`. Journals, new certificates and
// --to are dated by this machine, and backups by the hosts.
std::string CheckClockScript(catalog::Time now);
// Prints the state of the member.
std::string ReadMemberScript(const Setup& setup);
// Prints only whether something listens at these peer URLs.
std::string ReadPeerPortScript(const std::vector<std::string>& peer_urls);
// Takes the output of any of the three.
absl::Status ParseFacts(std::string_view output, Host* host);

// Prints those of the URLs that accept a connection, a line each.
std::string OpenPortsScript(const std::vector<std::string>& urls);
// Prints a line for each file that a start reads in a folder of a member: its name, size and time.
std::string ListDataScript(const std::string& folder);
// Prints the db file of a stopped member.
std::string ReadDbScript(const Setup& setup);

// For kRunInput. A file that is replaced becomes .NAME.before-TOKEN.
std::string PutScript(const std::vector<Put>& puts, const std::string& token);

// Stops the control plane and the keeper, in a way that outlasts a reboot.
std::string StopScript(const Setup& setup, base::Duration timeout);

struct Upload {
  std::string name;    // below the data directory: "member/snap/db"
  uint64_t bytes = 0;  // the input is padded with zeros to this size
  std::string sha256;  // of the input
  bool first = false, last = false;
};
// Writes its input as one file of a restored member, beside the old one.
std::string UploadScript(const Setup& setup, const std::string& token, const Upload& upload);
// Moves the old member aside, and the restored one into its place.
std::string SwapScript(const Setup& setup, const std::string& token);
// Deletes a restored member that was never put in place.
std::string DropStagedScript(const Setup& setup);
// Moves the old member aside.
std::string ClearScript(const Setup& setup, const std::string& token);

std::string StartMemberScript(const Setup& setup);
std::string StartApiServerScript(const Setup& setup);
// Also makes what a new host lacks: its own store's folder, and the program for drills.
std::string StartKeeperScript(const Setup& setup, const config::Config& config);
// Writes its input to a file in a keeper's state directory.
std::string HandOverScript(const std::string& path);

}  // namespace recover
