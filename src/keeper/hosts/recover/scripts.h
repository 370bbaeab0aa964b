// The shell scripts that a recovery runs on hosts. Each can be cut off anywhere and repeated.
// Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "config/config.h"
#include "recover/roster.h"

namespace recover {

// Prints those of the URLs that accept a connection, a line each.
std::string OpenPortsScript(const std::vector<std::string>& urls);
// Prints a line for each file that a start reads in a folder of a member: its name, size and time.
std::string ListDataScript(const std::string& folder);
// Prints the db file of a stopped member.
std::string ReadDbScript(const Setup& setup);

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

}  // namespace recover
