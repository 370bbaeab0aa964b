// The flags of the commands that work with Kubernetes objects. Main thread only.
#pragma once

#include "commands.h"
#include "history/objects.h"

namespace keeper {

inline constexpr FlagSpec kObjectNamespaceFlag = {
    .name = "namespace", .help = "the Kubernetes namespace", .shorthand = 'n'};
inline constexpr FlagSpec kObjectSelectorFlag = {
    .name = "selector",
    .help = "only objects with these labels, such as app=web",
    .shorthand = 'l'};
inline constexpr FlagSpec kObjectEncryptionFlag = {
    .name = "encryption-config",
    .help = "the API server's EncryptionConfiguration, if no bundle has it"};
inline constexpr FlagSpec kEtcdPrefixFlag = {.name = "etcd-prefix",
                                             .default_value = kube::kDefaultRoot,
                                             .help = "the API server's --etcd-prefix"};
inline constexpr FlagSpec kShowSecretsFlag = {
    .name = "show-secrets", .type = FlagType::kBool, .help = "show the data of Secrets (audited)"};
inline constexpr FlagSpec kShowManagedFieldsFlag = {
    .name = "show-managed-fields", .type = FlagType::kBool, .help = "keep metadata.managedFields"};

// From those of the flags above that the command has.
inline history::ObjectOptions ObjectOptionsOf(const engramctl::FlagSet& flags) {
  const auto is_set = [&](const FlagSpec& flag) {
    return flags.Find(flag.name) != nullptr && flags.Bool(flag.name);
  };
  return {.etcd_prefix = flags.String(kEtcdPrefixFlag.name),
          .encryption_config_file = flags.String(kObjectEncryptionFlag.name),
          .show_secrets = is_set(kShowSecretsFlag),
          .show_managed_fields = is_set(kShowManagedFieldsFlag)};
}

}  // namespace keeper
