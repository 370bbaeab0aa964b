#include "member/fault.h"

#include <array>
#include <utility>

#include "base/status_mark.h"
#include "bolt/damage.h"
#include "member/db_check.h"

namespace member {
namespace {

base::StatusMark MarkOf(Fault fault) {
  constexpr std::array kNames = {"engram/damaged-db",  "engram/unusable-db", "engram/wrong-db",
                                 "engram/damaged-log", "engram/lost-log",    "engram/removed",
                                 "engram/disputed-db", "engram/lost-peers"};
  return {kNames.at(static_cast<size_t>(fault))};
}

}  // namespace

absl::Status WithFault(Fault fault, absl::Status error) {
  return MarkOf(fault).On(std::move(error));
}

std::optional<Fault> FaultOf(const absl::Status& error) {
  if (bolt::IsDamage(error)) return Fault::kDamagedDb;
  for (const Fault fault : kFaults) {
    if (MarkOf(fault).IsOn(error)) return fault;
  }
  return std::nullopt;
}

absl::Status AsUnusableDb(const absl::Status& status) {
  if (!absl::IsDataLoss(status)) return status;
  return WithFault(Fault::kUnusableDb, WithAdvice(status, kWrongDbAdvice));
}

absl::Status AsDamagedLog(const absl::Status& status) {
  if (!absl::IsDataLoss(status)) return status;
  return WithFault(Fault::kDamagedLog, WithAdvice(status, kDamagedLogAdvice));
}

}  // namespace member
