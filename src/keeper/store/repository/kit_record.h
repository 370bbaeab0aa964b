// What the recovery kit has decided for one cluster: whose signatures count, which identity is in
// use, and where the backups are. Each record restates all of it, so a reader needs only the
// newest. Format: docs/keeper/formats.md. Blocking; one thread.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "repository/kit_folder.h"

namespace repository {

struct KitRecord {
  struct Endorsement {
    std::string host;  // for people; may be empty
    std::string
        recipient;  // of the cluster when the key was put to use; any other text: it is not in use
    bool as_found = false;  // its keeper keeps the identity and the recipients that it had
    friend bool operator==(const Endorsement&, const Endorsement&) = default;
  };

  uint32_t generation = 0;
  // The last generation that changed more than where other clusters are.
  uint32_t decided = 0;
  std::map<std::string, Endorsement> signers;  // by their public lines
  // Only those signatures of them count that the kit has listed (signature_lists.h).
  std::set<std::string> revoked;
  std::set<std::string> revoking;  // among them: keepers may still sign with these
  std::set<std::string> lists;     // the files that list those signatures

  std::string recipient;                      // of the keepers' identity; empty: no encryption
  std::vector<std::string> other_recipients;  // besides that one and the kit's
  std::set<std::string> replaced_recipients;  // nothing is encrypted to them any more
  std::set<std::string> shared_recipients;    // their identities open other clusters too
  bool rotating = false;                      // some keeper may not have `recipient` yet
  bool kit_replaced = false;

  // All of the kit's, without signers. Only this cluster's entry is sure to be up to date.
  std::vector<config::KitCluster> clusters;
  std::vector<config::StoreLocation> former_stores;  // whose backups have moved
  std::optional<config::StoreLocation> successor;    // where they moved to last
  std::optional<config::StoreLocation> moving_from;  // until every keeper has followed

  friend bool operator==(const KitRecord&, const KitRecord&) = default;

  // Empty if it names none.
  std::vector<config::StoreLocation> StoresOf(const std::string& cluster) const;
  void SetStoresOf(const std::string& cluster, std::vector<config::StoreLocation> stores);
};

// Pure. DataLoss for a line that is no record, or has a key or a location that cannot be.
absl::StatusOr<KitRecord> DecodeKitRecord(std::string_view line);
nlohmann::json KitRecordJson(const KitRecord& record);

// The two newest generations of each store, joined; nothing if no store has one. Unavailable if no
// store answers.
absl::StatusOr<std::optional<KitRecord>> ReadKitRecord(KitFolders& folders,
                                                       const vault::VerifyingKey& kit);
// The keys that claim to be a kit of this cluster. Nothing vouches for them.
std::vector<vault::VerifyingKey> KitsNamedIn(KitFolders& folders);

// Pure. `changed` as if it had been made from `stored` and not from `read`, with the `decided` of
// the generation after that. Nothing if two commands conflict. They do not if one has only told
// `cluster` where other clusters are.
std::optional<KitRecord> Rebased(const KitRecord& changed, const KitRecord& read,
                                 const KitRecord& stored, const std::string& cluster);

// Writes `record`, which was made from `read`, and leaves in it what readers find afterwards.
// Aborted if another command's record conflicts with it; its endorsements and revocations may
// count all the same.
absl::Status WriteKitRecord(KitFolders& folders, const vault::SigningKey& kit,
                            const KitRecord& read, KitRecord* record);

}  // namespace repository
