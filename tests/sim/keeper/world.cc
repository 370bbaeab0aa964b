#include "world.h"

#include <fmt/format.h>

#include <limits>
#include <utility>

namespace keeper_sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

constexpr char kIdentityFile[] = "/simulated-machine/identity";
constexpr char kSigningKeyFile[] = "/simulated-machine/signing-key";
// Jobs wait for each other for a poll or two.
constexpr int kRoundsOfTick = 3;

config::Config BaseConfig(const Shape& shape, std::string_view store_prefix) {
  config::Config config{.state_dir = kStateDir, .spool_bytes_max = shape.spool_bytes};
  config.encryption.identity_file = kIdentityFile;
  config::Cluster& cluster = config.clusters.emplace_back();
  cluster.name = "prod";
  cluster.endpoints = ModelEndpoints();
  cluster.policy = {.like = "production",
                    .full_every = kSnapshotEvery,
                    .segment_every = shape.archive ? kSegmentEvery : base::Duration(0),
                    .segment_bytes_max = 400,
                    .roll_ups = {minutes(1), minutes(3)},
                    .parts_stay = seconds(40),
                    .adopt_after = minutes(4)};
  cluster.retention = {.window = kWindow, .hourly = 2, .keep_proven = 1, .every = minutes(2)};
  cluster.drill.every = minutes(3);
  cluster.lease_ttl_default = minutes(1);
  cluster.suspect_share = 0.5;
  cluster.snapshot_bandwidth = 0;
  for (size_t i = 0; i < shape.stores; ++i) {
    config.stores.push_back(
        {.name = fmt::format("{}{}", store_prefix, i), .path = std::to_string(i)});
    cluster.stores.push_back(config.stores.back().name);
  }
  return config;
}

}  // namespace

World::World(uint64_t seed, const Shape& shape, Plant plant)
    : site(seed, plant),
      recovery(site, Machine::Role::kRecovery, ~seed),
      shape_(shape),
      random_(seed ^ 0x5eed'0000'0000),
      recovery_identity_(vault::Identity::Generate(random_)),
      identities_{vault::Identity::Generate(random_)} {
  if (shape.grown) site.cluster.BeginAlone();
  site.stores_have_clocks = shape.stores_have_clocks;
  for (size_t i = 0; i < shape.stores; ++i) {
    site.buckets.push_back(std::make_unique<Bucket>(site.time));
  }
  // It does not even know what the keepers call the stores.
  recovery.config = BaseConfig(shape, "found");
  if (plant == Plant::kStaleLoss) recovery.config.clusters.front().endpoints.resize(1);
  recovery.WriteSecret(kIdentityFile, recovery_identity_.ToSecret().view());

  for (size_t i = 0; i < shape.keepers; ++i) {
    keepers.push_back(std::make_unique<Machine>(site, Machine::Role::kKeeper, random_.Next()));
    NewSigningKey(*keepers.back());
  }
  for (const auto& keeper : keepers) Configure(*keeper);
}

void World::NewSigningKey(Machine& keeper) {
  const vault::SigningKey key = vault::SigningKey::Generate(random_);
  keeper.WriteSecret(kSigningKeyFile, key.ToSecret().view());
  signers_.push_back(key.verifying_key().ToString());
}

void World::Configure(Machine& keeper) {
  std::string identities;
  for (const vault::Identity& identity : identities_) {
    identities.append(identity.ToSecret().view()).append("\n");
  }
  keeper.WriteSecret(kIdentityFile, identities);

  keeper.config = BaseConfig(shape_, "store");
  for (size_t host = 0; shape_.local_endpoints && host < keepers.size(); ++host) {
    if (keepers[host].get() != &keeper) continue;
    keeper.config.clusters.front().endpoints = {ModelEndpoints()[host]};
  }
  keeper.config.signing_key_file = kSigningKeyFile;
  keeper.config.trusted_signers = signers_;
  std::vector<std::string>& recipients = keeper.config.encryption.recipients;
  recipients.push_back(identities_.back().recipient().ToString());
  if (site.plant != Plant::kNoRecoveryKey) {
    recipients.push_back(recovery_identity_.recipient().ToString());
  }
  if (site.plant == Plant::kIgnoreWindow) keeper.config.clusters.front().retention.window = {};
}

void World::RotateKeys(size_t signer) {
  std::vector<Machine*> running;
  for (const auto& keeper : keepers) {
    if (keeper->daemon() != nullptr) running.push_back(keeper.get());
    keeper->disk().SetCapacity(std::numeric_limits<uint64_t>::max());
    keeper->StopDaemon();
  }
  identities_.push_back(vault::Identity::Generate(random_));
  NewSigningKey(*keepers.at(signer));
  for (const auto& keeper : keepers) Configure(*keeper);
  for (Machine* keeper : running) keeper->StartDaemon();
}

void World::Tick(base::Duration time) {
  site.time.Advance(time);
  for (int round = 0; round < kRoundsOfTick; ++round) {
    if (round > 0) site.time.Advance(agent::kPollEvery);
    for (const auto& keeper : keepers) keeper->Step();
  }
}

std::unique_ptr<Machine> World::RehearsalMachine(ModelCluster& copy) {
  auto machine = std::make_unique<Machine>(site, Machine::Role::kKeeper, random_.Next());
  Configure(*machine);
  machine->WriteSecret(kSigningKeyFile, keepers.front()->disk().Contents(kSigningKeyFile).value());
  machine->MoveTo(copy);
  return machine;
}

config::Config World::RecoveryConfigOf(size_t store) const {
  config::Config alone = recovery.config;
  alone.stores = {recovery.config.stores.at(store)};
  alone.clusters.front().stores = {alone.stores.front().name};
  return alone;
}

}  // namespace keeper_sim
