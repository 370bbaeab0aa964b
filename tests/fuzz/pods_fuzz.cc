// Arbitrary bytes as a response of the API server or of another pod. A record that is accepted
// is written again with the same meaning.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "pods/kube_api.h"
#include "pods/pod_state.h"
#include "pods/record.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  if (const auto record = pods::DecodeRecord(bytes); record.ok()) {
    const auto again = pods::DecodeRecord(pods::EncodeRecord({}, *record));
    CHECK(again.ok() && *again == *record);
  }
  const pods::Admission admission = pods::DecodeAdmission(bytes);
  CHECK(pods::DecodeAdmission(pods::EncodeAdmission(admission)).epoch == admission.epoch);
  const int replicas = pods::DecodeReplicas(bytes).value_or(0);
  CHECK(replicas >= 0 && replicas <= pods::kPodsMax);
  CHECK(!pods::DecodeFailure(500, bytes).ok());
  if (const auto state = pods::DecodePodState(bytes, "u"); state.ok())
    CHECK(pods::DecodePodState(pods::EncodePodState(*state, "u"), "u").ok());
  if (const auto names = pods::ParseNames("etcd", "etcd-1", bytes); names.ok())
    CHECK(names->PeerUrl(1) == bytes);
  return 0;
}
