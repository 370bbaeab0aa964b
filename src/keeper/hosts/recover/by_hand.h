// A view of a plan for hosts that ssh cannot reach: its steps as commands that run as printed in a
// POSIX shell. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "recover/plan.h"
#include "recover/plan_file.h"
#include "restore/point_bundle.h"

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

// What the commands say that a run over ssh would find out by itself.
struct Particulars {
  Access access;
  Restoration restoration;  // of a repair: only the cluster and a token
  std::vector<restore::HostBundle> bundles;
  std::vector<std::string> undecryptable;  // of all bundles together
  std::map<std::string, uint64_t> ids;     // of the members of a repair, by name
};

// The plan has been through Assume().
std::vector<RunbookStep> StepsByHand(const Plan& plan, const Particulars& particulars);

// Every line is a comment, blank or a command. "## on NAME" and "## on this host" say where the
// commands below run.
std::string StepsText(const std::vector<RunbookStep>& steps, const std::string& recover_command);
nlohmann::json RunbookJson(const std::vector<RunbookStep>& steps);

// etcdctl with endpoints, certificates and user. They are variables, because it refuses a flag
// whose variable is set in the shell.
std::string EtcdctlCommand(const std::vector<std::string>& endpoints, const Access& access);

// How a member that is no static pod is started: a whole command where no certificate is needed
// and its client URLs are known, else a note with the flags that its service must have.
HostCommands StartOf(const engine::MemberSetup& member);

// The words as one shell command.
std::string ShellCommand(const std::vector<std::string>& words);

}  // namespace recover
