// The shell scripts that every job runs on hosts, and the parser of their output. Each script can
// be cut off anywhere and repeated. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "engine/host.h"

namespace engine {

// Runs a script that arrives as input, so that the secrets in it are on no command line. One that
// is cut short does nothing.
inline constexpr char kRunInput[] = R"sh(input=$(cat); eval "$input")sh";

// Sets $data, $wal and $db, and defines: `runs` (its member does), `members` and `api_servers`
// (print process ids), `listens HEXPORT`, `move FROM TO`, and `service`, which is systemctl.
std::string MemberPrologue(const Setup& setup, const std::string& token = "");

// For kRunInput. Prints the host's name, addresses and files: the usual ones, and `more`. Then runs
// `facts`; see Where.
std::string ReadHostScript(const std::set<std::string>& more, const std::string& facts);
// Fails if the host's clock is more than five minutes from `now`. Journals, new certificates and
// --to are dated by this machine, and backups by the hosts.
std::string CheckClockScript(base::Duration now);
// Prints the state of the member.
std::string ReadMemberScript(const Setup& setup);
// Prints only whether something listens at these peer URLs.
std::string ReadPeerPortScript(const std::vector<std::string>& peer_urls);
// Takes the output of any of the three.
absl::Status ParseFacts(std::string_view output, Host* host);

// For kRunInput. A file that is replaced becomes .NAME.before-TOKEN.
std::string PutScript(const std::vector<Put>& puts, const std::string& token);

// Writes its input to a file, if it has this digest.
std::string ReceiveScript(const std::string& path, uint32_t mode, const std::string& sha256);
// Prints a line for each path: the number of its file system, and the free bytes there.
std::string RoomScript(const std::vector<std::string>& paths);
// Writes its input to a file in a keeper's state directory.
std::string HandOverScript(const std::string& path);

}  // namespace engine
