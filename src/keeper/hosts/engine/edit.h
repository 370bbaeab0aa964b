// Changes to a host's configuration files: other flags, addresses, names and certificates.
// Thread-safe; pure, but for certificates' serial numbers.
#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "engine/files.h"

namespace engine {

using Renames = std::map<std::string, std::string>;  // from the old text to the new one

// The one document of a YAML or JSON file, which must be a map.
absl::StatusOr<nlohmann::json> ParseDocument(std::string_view text);
// In the notation of `like`, and with its comments.
std::string DocumentText(const nlohmann::json& document, std::string_view like);

// A member's manifest, or its unit's settings, with these flags set. Names are without dashes.
absl::StatusOr<std::string> WithFlags(const std::string& definition, Service service,
                                      const std::map<std::string, std::string>& flags);

// Replaces whole addresses only: 10.0.0.1 is not found in 10.0.0.12.
std::string WithAddresses(std::string_view text, const Renames& addresses);

struct Move {
  std::string from_name, to_name;  // of the member, and so of its node
  std::string from_address, to_address;
  Renames others;                 // the addresses of other members that have moved
  Renames urls;                   // the member's, with the old address and the new port
  std::set<std::string> present;  // files that the new host has, and that need no change
  base::Duration now{0};
};
// The files of one host for another. Certificates that have the old name or address are issued anew
// by the CAs among the files; FailedPrecondition names one whose CA's key is not there. The
// keeper's configuration is left as it is.
absl::StatusOr<FileSet> Readdress(FileSet files, const Move& move);

// The file with a new certificate if its own has expired, or is about to. Errors as Readdress's.
absl::StatusOr<std::string> Renewed(const FileSet& files, const std::string& path,
                                    base::Duration now);

// A machine's own KUBELET_EXTRA_ARGS file, with those flags of `other` that it does not set.
std::string WithExtraArgumentsOf(const std::string& own, const std::string& other);

// Removes the cloud's id of the old machine from the kubelet's files. Returns whether they had one.
bool DropProviderId(FileSet* files);

}  // namespace engine
