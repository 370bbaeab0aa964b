// Where a command finds backups: by a configuration file, or by --store and --identity alone.
// Main thread only.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "commands.h"
#include "config/config.h"
#include "config/flags.h"

namespace keeper {

// Gives the commands that only read backups --store, --identity and their companions.
void AddSourceFlags(Command* root);

// The part of Open that needs no configuration: variables, the output format, the words.
int Begin(const Invocation& invocation, Session* session, size_t words_max);

// Fills the session's configuration from the file or the flags. An exit status after an error was
// printed; 0 otherwise.
int LoadSource(const Invocation& invocation, Session* session);

// Whether the configuration comes from --store.
bool HasNoConfigFile(const Invocation& invocation);
// Whether the command has --trust-any-signer, and it is set.
bool TrustsAnySigner(const Invocation& invocation);
// The words, unquoted, by which another command finds the same backups with the same keys.
std::vector<std::string> SourceFlags(const Invocation& invocation);

// Adds a finding for each bucket in which delete markers hide logs of the session's cluster.
void FindHiddenLogs(const Session& session, Known* known);

Command ImportCommand();
// Orders a catalog of imports, and reminds of a cluster's imports where its keys are changed.
void NoteImports(const Session& session, Known* known);
// When imports are restored: the revision to stay above because of their cluster's own backups,
// of which it warns. 0 for any other cluster, and where there are none.
absl::StatusOr<int64_t> SafeRevisionAboveOwnBackups(const Session& session, const Known& known);

// `init`, and what it shares with those commands.
Command InitCommand();
inline constexpr FlagSpec kStoreOption = {
    .name = "store-option",
    .type = FlagType::kStringList,
    .help = "KEY=VALUE of a store in the configuration, such as endpoint=URL or region=NAME"};
inline constexpr FlagSpec kTrustedSigner = {.name = "trusted-signer",
                                            .type = FlagType::kStringList,
                                            .help = "a public signing key whose logs are trusted"};
inline constexpr FlagSpec kCaCert = {.name = "cacert", .help = "the CA of the endpoints"};
inline constexpr FlagSpec kClientCert = {.name = "cert", .help = "a client certificate"};
inline constexpr FlagSpec kClientKey = {.name = "key", .help = "the key of that certificate"};
// From /, without . and .. and a slash at the end; empty for empty.
std::string AbsolutePath(const std::string& path);
absl::StatusOr<config::Store> StoreOfFlags(const engramctl::FlagSet& flags);
absl::StatusOr<std::vector<std::string>> SignersOfFlags(const engramctl::FlagSet& flags);
// Endpoints and certificates, as far as the command has flags for them.
config::ClusterFlags AccessOfFlags(const engramctl::FlagSet& flags);

}  // namespace keeper
