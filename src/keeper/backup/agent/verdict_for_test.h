// The fixture of the verdict's tests. For test code only; one thread.
#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "agent/verdict.h"
#include "catalog/test_inventory.h"

namespace agent {

// A healthy cluster with one snapshot, ten seconds old.
class VerdictTest : public testing::Test {
 protected:
  VerdictTest() {
    cluster_.policy.segment_every = catalog::At(1);
    known_.inventory = catalog::Of({catalog::Full(1, 200, 1000)});
    evidence_.cluster =
        capture::HistoryMark{.cluster_id = catalog::kFirst.cluster_id, .revision = 200};
  }

  StoreSummary Summary() const { return Summarize(cluster_, known_, {}, now_, recipients_); }
  Verdict Judged() {
    evidence_.stores = Summary();
    return Judge(cluster_, evidence_, now_);
  }
  void AddDrill(int64_t at, const char* result) {
    known_.inventory.objects.push_back({.kind = catalog::Kind::kDrill,
                                        .timeline = catalog::kFirst,
                                        .last_seen = catalog::SeenAt(at),
                                        .note = result,
                                        .stores = {"disk"}});
    agent::SetUp tested = SetUpOfSnapshot(known_.inventory, known_.inventory.objects.front());
    tested.insert(FactOfStore(known_, "disk"));
    known_.inventory.objects.back().tested = tested;
  }

  config::Cluster cluster_{.name = "prod", .endpoints = {"http://m1:2379"}, .stores = {"disk"}};
  ledger::Catalog known_;
  std::vector<std::string> recipients_;
  Evidence evidence_;
  catalog::Time now_ = catalog::At(1010);
};

}  // namespace agent
