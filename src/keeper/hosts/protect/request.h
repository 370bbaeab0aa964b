// What `protect` is asked for, and what it knows beside the engine's survey. Plain values.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "engine/files.h"
#include "engine/survey.h"
#include "provision/keeper_steps.h"
#include "provision/release.h"
#include "provision/store_access.h"

namespace protect {

// The public half of the recovery kit.
struct Kit {
  std::string path;
  bool exists = false;
  bool has_cluster = false;
  std::string signer;  // empty: it is of a release before 0.4.0, and cannot sign
  std::set<std::string> recipients;
};

struct Request {
  std::string cluster;
  std::string policy;  // empty: that of the other keepers, or the default
  std::string listen;  // the same; a member's address stands for each node's own
  std::vector<config::Store> stores;
  // Used only if no node has a keeper whose access the others can get.
  absl::StatusOr<provision::StoreAccess> access;
  Kit kit;
  std::string version;        // of this program
  std::string default_image;  // of that version
  provision::Release release;
};

// What else was found on one node.
struct Probe {
  std::optional<provision::KeeperState> keeper;  // if its daemon responds
  // Of a node that gets a keeper.
  std::vector<std::string> unreached;  // the endpoints of buckets
  std::vector<std::string> unmounted;  // folder stores whose parent is missing
  bool on_member_disk = false;         // every store is
  bool listen_taken = false;
};

struct Findings {
  std::map<std::string, Probe> nodes;  // by destination
  std::string store_with_backups;      // one that has some under the cluster's name, or empty
  absl::Status upgradable;             // why this machine cannot give an earlier kit a signing key
};

struct NewKeys {
  std::string identity, signing_key;  // the texts of the two files
  std::vector<std::string> kit_recipients;
  std::string kit_signer;
};

struct FileChanges {
  std::vector<engine::Put> write;
  std::vector<std::string> remove;
};

// All that needs the kit's private keys, which the planner never sees. The steps call these one at
// a time, `open` or `begin_upgrade` first.
struct KitWork {
  std::function<absl::Status()> open;  // makes the kit, or adds the cluster to it
  std::function<absl::Status()> begin_upgrade;
  std::function<absl::StatusOr<FileChanges>(const engine::Node&)> upgrade;
  std::function<absl::Status()> finish_upgrade;
  std::function<absl::StatusOr<NewKeys>(const engine::Node&)> issue;
  // The kit's public records for the folder stores, which only the nodes can write.
  std::function<absl::StatusOr<std::vector<engine::Put>>()> records;
};

}  // namespace protect
