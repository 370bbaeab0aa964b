// Where a command finds backups: in a configuration file, in a recovery kit, or by --store.
// Main thread only.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "commands.h"
#include "config/flags.h"
#include "ops/source.h"

namespace keeper {

// Gives the commands that only read backups --store, --identity and the related flags.
void AddSourceFlags(Command* root);

// The part of Open that needs no configuration: variables, the output format, the words.
int Begin(const Invocation& invocation, Session* session, size_t words_max);

// Fills the session's configuration from the file or the flags.
absl::Status LoadSource(const Invocation& invocation, Session* session);

// Whether the configuration comes from --kit or --store.
bool HasNoConfigFile(const Invocation& invocation);
// The absolute path of the kit in use, or empty.
std::string KitPath(const Invocation& invocation);
// The words, unquoted, by which another command finds the same backups with the same keys.
std::vector<std::string> SourceFlags(const Invocation& invocation);

// What `init` shares with those commands.
inline constexpr FlagSpec kStoreOption = {
    .name = "store-option",
    .type = FlagType::kStringList,
    .help = "a store setting as KEY=VALUE, such as endpoint=URL or region=NAME"};
inline constexpr FlagSpec kTrustedSigner = {.name = "trusted-signer",
                                            .type = FlagType::kStringList,
                                            .help = "a public signing key whose logs are trusted"};
inline constexpr FlagSpec kCaCert = {.name = "cacert",
                                     .help = "the CA certificate of the endpoints"};
inline constexpr FlagSpec kClientCert = {.name = "cert", .help = "a client certificate"};
inline constexpr FlagSpec kClientKey = {.name = "key", .help = "the key of that certificate"};
// One for each --store. Of several, only the buckets get the --store-option flags.
std::vector<ops::StoreLocation> StoresOfFlags(const Invocation& invocation);
// Endpoints and certificates, if the command has flags for them.
config::ClusterFlags AccessOfFlags(const engramctl::FlagSet& flags);

// Fails with kUsage if --kit is given twice.
absl::Status CheckOneKit(const Invocation& invocation);

}  // namespace keeper
