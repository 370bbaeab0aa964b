// The steps of a plan as commands that run as printed in a POSIX shell. Pure functions,
// thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "restore/recovery.h"

namespace recover {

// How the commands of a runbook reach the backups and the cluster.
struct Access {
  std::vector<std::string> keeper_flags;  // the words that named the configuration or the store
  std::string ctl = "etcdctl";            // or engramctl
  bool has_endpoints = true;              // by which `apply` sees whether old members still run
  std::string ca_file, cert_file, key_file;
  std::string user;                  // empty: none
  std::string password_file;         // empty: etcdctl asks for the password
  std::vector<std::string> folders;  // the directory stores, if no other has the restore point
};

struct HostCommands {
  std::string member;  // on whose host they run; empty: where the plan was made
  std::vector<std::string> notes;
  std::vector<std::string> commands;
};

// Done on every host before the next one begins.
struct RunbookStep {
  std::string title;
  std::vector<HostCommands> hosts;
};

// Restores all members; or, if there are `failed` ones (ids by name), replaces those.
std::vector<RunbookStep> MakeRunbook(const restore::RecoveryPlan& plan, const Access& access,
                                     const std::map<std::string, uint64_t>& failed = {});

// Every line is a comment, blank or a command. "## on NAME" and "## on this host" say where the
// commands below run.
std::string RunbookText(const restore::RecoveryPlan& plan, const std::vector<RunbookStep>& steps,
                        const std::string& recover_command);
std::string StepsText(const std::vector<RunbookStep>& steps, const std::string& recover_command);
nlohmann::json RunbookJson(const std::vector<RunbookStep>& steps);

// etcdctl with endpoints, certificates and user. They are variables, because it refuses a flag
// whose variable is set in the shell.
std::string EtcdctlCommand(const std::vector<std::string>& endpoints, const Access& access);

// How a member that is no static pod is started: a whole command where no certificate is needed
// and its client URLs are known, else a note with the flags that its service must have.
HostCommands StartOf(const restore::MemberPlan& member);

// The words as one shell command.
std::string ShellCommand(const std::vector<std::string>& words);

}  // namespace recover
