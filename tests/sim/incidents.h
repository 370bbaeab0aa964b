// What autopilot is for: lost disks and a store that fills up. Unlike in a History, no operator
// helps, except where the manual asks for one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>

#include "sim/clients.h"
#include "sim/cluster.h"
#include "sim/history.h"

namespace sim {

class Incidents {
 public:
  // Before the machines start. `number` selects the incident, so that any few seeds have each.
  Incidents(Cluster& cluster, Clients& clients, uint64_t number);

  // The part before the random faults.
  void Run();
  // The part during them; about ten times a second.
  void Step();
  // Whether Step() loses disks. Changes of the members could then cost the quorum for good.
  bool loses_disks() const { return kind_ == Kind::kLostDisks; }

 private:
  enum class Kind : uint8_t {
    kLostDisks,
    kLostMajority,
    kFailingDisk,
    kRollbacks,
    kRemoval,
    kLostFounder,
    kChangedDbs,
    kFullStore
  };
  static Kind KindOf(uint64_t number, size_t founders);

  void LoseDiskOrInterrupt();
  bool MayLoseJournal(const Machine& machine) const;
  void LoseMajority();
  void KeepDamaging(Machine& victim);
  void RollBackTwice(Machine& victim);
  void RemoveByHand(Machine& victim);
  void LoseFounderTwice();
  void ChangeDb(bool fails_checksum, size_t others_down);
  void Wipe(Machine& victim, bool unnoticed = false);
  void DamageWal(Machine& victim);
  void Lose(Machine& victim, const DiskImage& left, bool unnoticed);
  bool AwaitVote(const Machine& victim);

  void FillStore();
  void WriteMuch();

  Cluster& cluster_;
  World& world_;
  Clients& clients_;
  History history_{cluster_, clients_};
  const Kind kind_;
  std::map<size_t, int> losses_;  // by machine
  bool grows_ = true;
  uint64_t runaway_keys_ = 0;
};

}  // namespace sim
