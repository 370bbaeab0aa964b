#include "world.h"

#include <fmt/format.h>

#include <limits>
#include <numeric>
#include <utility>

namespace keeper_sim {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

constexpr char kIdentityFile[] = "/simulated-machine/identity";
constexpr char kSigningKeyFile[] = "/simulated-machine/signing-key";
// Jobs wait for each other for a poll or two.
constexpr int kRoundsOfTick = 3;

config::Config BaseConfig(const Shape& shape, std::string_view store_prefix,
                          const std::vector<size_t>& buckets) {
  config::Config config{.state_dir = kStateDir, .spool_bytes_max = shape.spool_bytes};
  config.encryption.identity_file = kIdentityFile;
  config::Cluster& cluster = config.clusters.emplace_back();
  cluster.name = "prod";
  cluster.endpoints = ModelEndpoints();
  cluster.member_data_dir = config::kNoMember;
  cluster.policy = {.like = "production",
                    .full_every = kSnapshotEvery,
                    .segment_every = shape.archive ? shape.SegmentEvery() : base::Duration(0),
                    .segment_bytes_max = shape.offsite ? 4000U : 400U,
                    .roll_ups = {minutes(1), minutes(3)},
                    .parts_stay = seconds(40),
                    .adopt_after = minutes(4)};
  cluster.retention = {.window = kWindow, .hourly = 2, .keep_proven = 1, .every = minutes(2)};
  cluster.drill.every = minutes(3);
  cluster.lease_ttl_default = minutes(1);
  cluster.suspect_share = 0.5;
  cluster.snapshot_bandwidth = 0;
  if (shape.bundles)
    cluster.bundle = {.paths = {"/simulated-machine/enc.yaml"}, .every = minutes(4)};
  if (shape.verifies) cluster.verify = {.every = minutes(6), .bandwidth = uint64_t{1} << 30};
  for (const size_t bucket : buckets) {
    config.stores.push_back({.name = fmt::format("{}{}", store_prefix, config.stores.size()),
                             .path = std::to_string(bucket)});
    cluster.stores.push_back(config.stores.back().name);
  }
  return config;
}

std::vector<size_t> AllBuckets(const Shape& shape) {
  std::vector<size_t> all(shape.stores);
  std::iota(all.begin(), all.end(), size_t{0});
  return all;
}

}  // namespace

World::World(uint64_t seed, const Shape& shape, Plant plant)
    : site(seed, plant),
      recovery(site, Machine::Role::kRecovery, ~seed),
      shape_(shape),
      random_(seed ^ 0x5eed'0000'0000),
      recovery_is_shared_(!shape.own_recovery),
      identities_(shape.keepers) {
  recovery_identities_.reserve(shape.keepers);
  for (size_t i = 0; i < (shape.own_recovery ? shape.keepers : 1); ++i) {
    recovery_identities_.push_back(vault::Identity::Generate(random_));
  }
  NewIdentities();
  if (shape.grown) site.cluster.BeginAlone();
  if (shape.bundles) site.cluster.RotateEncryptionKey();
  site.stores_have_clocks = shape.stores_have_clocks;
  for (size_t i = 0; i < shape.stores; ++i) {
    site.buckets.push_back(std::make_unique<Bucket>(site.time));
  }
  if (shape.offsite) {
    site.buckets[0]->link = {.latency = std::chrono::milliseconds(1 + random_.Below(20)),
                             .bytes_per_second = (64 << 10) * (1 + random_.Below(16))};
  }
  // It does not even know what the keepers call the stores.
  recovery.config = BaseConfig(shape, "found", AllBuckets(shape));
  if (plant == Plant::kStaleLoss) recovery.config.clusters.front().endpoints.resize(1);
  const std::vector<std::string> files = RecoveryIdentityFiles();
  for (size_t i = 0; i < files.size(); ++i) {
    recovery.WriteSecret(files[i], recovery_identities_[i].ToSecret().view());
  }
  recovery.config.encryption.identity_file = files.front();
  recovery.config.encryption.more_identity_files.assign(files.begin() + 1, files.end());

  for (size_t i = 0; i < shape.keepers; ++i) {
    keepers.push_back(std::make_unique<Machine>(site, Machine::Role::kKeeper, random_.Next()));
    NewSigningKey(*keepers.back());
  }
  for (size_t host = 0; host < keepers.size(); ++host) Configure(*keepers[host], host);
}

std::vector<size_t> World::StoresOf(size_t keeper) const {
  return shape_.own_disks ? std::vector<size_t>{0, 1 + keeper} : AllBuckets(shape_);
}

std::vector<Machine*> World::KeepersToAsk() const {
  std::vector<Machine*> asked;
  for (const auto& keeper : keepers) {
    if (asked.empty() || shape_.own_disks) asked.push_back(keeper.get());
  }
  return asked;
}

void World::NewIdentities() {
  const vault::Identity shared = vault::Identity::Generate(random_);
  for (std::vector<vault::Identity>& own : identities_) {
    own.push_back(shape_.own_identities ? vault::Identity::Generate(random_) : shared);
  }
}

void World::NewSigningKey(Machine& keeper) {
  const vault::SigningKey key = vault::SigningKey::Generate(random_);
  keeper.WriteSecret(kSigningKeyFile, key.ToSecret().view());
  signers_.push_back(key.verifying_key().ToString());
}

void World::Configure(Machine& keeper, size_t host) {
  std::string identities;
  for (const vault::Identity& identity : identities_[host]) {
    identities.append(identity.ToSecret().view()).append("\n");
  }
  keeper.WriteSecret(kIdentityFile, identities);

  keeper.name = fmt::format("host{}", host);
  keeper.config = BaseConfig(shape_, "store", StoresOf(host));
  if (shape_.local_endpoints) keeper.config.clusters.front().endpoints = {ModelEndpoints()[host]};
  keeper.config.signing_key_file = kSigningKeyFile;
  keeper.config.trusted_signers = signers_;
  std::vector<std::string>& recipients = keeper.config.encryption.recipients;
  recipients.push_back(identities_[host].back().recipient().ToString());
  if (site.plant != Plant::kNoRecoveryKey) {
    recipients.push_back(
        recovery_identities_[recovery_is_shared_ ? 0 : host].recipient().ToString());
  }
  if (site.plant == Plant::kIgnoreWindow) keeper.config.clusters.front().retention.window = {};
}

void World::RotateKeys(size_t signer) {
  Reconfigure([&] {
    NewIdentities();
    NewSigningKey(*keepers.at(signer));
  });
}

void World::ShareRecoveryRecipient() {
  if (!recovery_is_shared_) Reconfigure([&] { recovery_is_shared_ = true; });
}

std::vector<std::string> World::RecoveryIdentityFiles() const {
  std::vector<std::string> files(recovery_identities_.size());
  for (size_t i = 0; i < files.size(); ++i) files[i] = fmt::format("{}-{}", kIdentityFile, i);
  return files;
}

void World::Reconfigure(absl::FunctionRef<void()> change) {
  std::vector<Machine*> running;
  for (const auto& keeper : keepers) {
    if (keeper->daemon() != nullptr) running.push_back(keeper.get());
    keeper->disk().SetCapacity(std::numeric_limits<uint64_t>::max());
    keeper->StopDaemon();
  }
  change();
  for (size_t host = 0; host < keepers.size(); ++host) Configure(*keepers[host], host);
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
  Configure(*machine, 0);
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
