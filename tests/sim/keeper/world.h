// One seed's world: the site, one to three keeper machines with their keys and configuration, and a
// recovery machine that has nothing but the stores and the recovery identity. One thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/random.h"
#include "machine.h"
#include "vault/age_keys.h"
#include "vault/signing.h"

namespace keeper_sim {

// The policy, in minutes instead of days, so that a short run meets all of it.
inline constexpr base::Duration kSegmentEvery = std::chrono::seconds(10);
inline constexpr base::Duration kSnapshotEvery = std::chrono::minutes(2);
inline constexpr base::Duration kWindow = std::chrono::minutes(5);

struct Shape {
  // Only then do members change and keepers differ. Seeds that once found a fault are not wide.
  bool wide = false;
  bool offsite =
      false;  // store 0 is a distant bucket, and segments are as short as under `critical`
  size_t keepers = 1;
  size_t stores = 2;
  bool archive = true;
  bool grown = false;            // the cluster begins with one member
  bool local_endpoints = false;  // each keeper has only the member on its own host
  bool own_disks = false;        // store 0 is shared, and each keeper has one more to itself
  bool own_identities = false;   // the keepers have only the recovery recipient in common
  bool own_recovery = false;     // nor that, until the operator corrects it
  bool bundles = false;          // a Secret is encrypted, and the keepers take bundles
  bool verifies = false;         // the daemons read back what is kept
  bool one_clock_step = false;   // two days back; after any other, the window is not promised
  bool stores_have_clocks = false;
  uint64_t spool_bytes = uint64_t{1} << 30;

  base::Duration SegmentEvery() const {
    return offsite ? std::chrono::milliseconds(500) : kSegmentEvery;
  }
};

class World {
 public:
  World(uint64_t seed, const Shape& shape, Plant plant);

  Site site;
  std::vector<std::unique_ptr<Machine>> keepers;
  Machine recovery;

  const Shape& shape() const { return shape_; }
  // The indexes of its buckets.
  std::vector<size_t> StoresOf(size_t keeper) const;
  // Those that between them have every store.
  std::vector<Machine*> KeepersToAsk() const;
  // Lets `time` pass, and then runs the daemons until they have done what that made due.
  void Tick(base::Duration time);
  // Gives all keepers a new identity, and `signer` a new signing key. Restarts the daemons.
  void RotateKeys(size_t signer);
  // A new machine with a keeper's configuration and keys, whose endpoints lead to `copy` alone.
  std::unique_ptr<Machine> RehearsalMachine(ModelCluster& copy);
  // Gives all keepers the first one's recovery recipient, if they lack it. Restarts the daemons.
  void ShareRecoveryRecipient();
  // Each has one recovery identity. The recovery machine's configuration has them all.
  std::vector<std::string> RecoveryIdentityFiles() const;
  // The recovery machine's configuration with one store only.
  config::Config RecoveryConfigOf(size_t store) const;

 private:
  void Configure(Machine& keeper, size_t host);
  void Reconfigure(absl::FunctionRef<void()> change);
  void NewIdentities();
  void NewSigningKey(Machine& keeper);

  const Shape shape_;
  base::SeededRandom random_;
  std::vector<vault::Identity> recovery_identities_;  // one, or one for each keeper
  bool recovery_is_shared_;
  std::vector<std::vector<vault::Identity>> identities_;  // by keeper; the last is the recipient
  std::vector<std::string> signers_;
};

}  // namespace keeper_sim
