// Keeps the transport's peers, and what this member knows of its own role, in step with the
// membership. Raft loop.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "cluster/membership.h"
#include "member/status.h"
#include "peer/transport.h"

namespace member {

class PeerSet {
 public:
  // The references outlive this.
  PeerSet(uint64_t self, const cluster::Membership& membership, peer::Transport& transport,
          MemberStatus& status)
      : self_(self), membership_(membership), transport_(transport), status_(status) {}

  // The members that one that joins was told of, before its log says so.
  void AddUnconfirmed(const std::vector<cluster::Member>& members);
  // After a start, a configuration change or a received snapshot.
  void Update();

 private:
  void Add(const cluster::Member& peer);

  const uint64_t self_;
  const cluster::Membership& membership_;
  peer::Transport& transport_;
  MemberStatus& status_;
  std::map<uint64_t, std::vector<std::string>> urls_;  // as the transport was given them
};

}  // namespace member
