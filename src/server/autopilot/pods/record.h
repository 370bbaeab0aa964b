// What a StatefulSet remembers outside its volumes: which cluster it runs, and where that has
// members. It is a ConfigMap. Pure functions that accept any bytes.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "pods/names.h"

namespace pods {

inline constexpr char kSurvivorAnnotation[] = "engram/survivor";

struct Record {
  uint64_t cluster_id = 0;
  std::string restored;  // the --engram-restore that it came from, or a file that it ran with
  bool served = false;   // set before its first client
  // Ordinals by member id. A member is here before it votes, and until it is known to be removed.
  std::map<uint64_t, int> members;
  std::string survivor;   // the pod that a person has chosen to go on alone, or empty
  std::string version;    // Kubernetes' resourceVersion; empty until it is stored
  uint64_t position = 0;  // the raft index of a write that a leader has applied
  uint64_t epoch = 0;     // grows with each survivor, whose history parts from the one before
  friend bool operator==(const Record&, const Record&) = default;

  // Whether nothing is lost if pod 0 founds again.
  bool is_only_begun() const { return !served && restored.empty(); }
};

// What a volume remembers of the record that has had its member.
struct Admission {
  uint64_t epoch = 0;
  std::string pod_uid;  // the last pod that has served from it. Empty: it is to begin that epoch
};
std::string EncodeAdmission(const Admission& admission);
// Damage gives epoch 0 and no pod, so the record decides.
Admission DecodeAdmission(const std::string& text);

// What a member with a quorum makes of `record`, which is empty or names its cluster.
Record Updated(Record record, const Names& names, uint64_t cluster_id,
               const cluster::Membership::View& view);

// As JSON: a whole object if the record has no version, and else a merge patch.
std::string EncodeRecord(const Names& names, const Record& record);
absl::StatusOr<Record> DecodeRecord(std::string_view config_map);

}  // namespace pods
