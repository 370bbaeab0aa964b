#include "ops/error.h"

#include <string>

#include "absl/strings/cord.h"
#include "base/status.h"
#include "restore/restore.h"

namespace ops {
namespace {

constexpr char kExitPayload[] = "engram-keeper/exit";

absl::StatusCode StatusCodeOf(Exit exit) {
  switch (exit) {
    case kUnreachable:
      return absl::StatusCode::kUnavailable;
    case kDamaged:
      return absl::StatusCode::kDataLoss;
    case kGap:
      return absl::StatusCode::kOutOfRange;
    case kKey:
      return absl::StatusCode::kPermissionDenied;
    case kUnsafe:
    case kUnproven:
      return absl::StatusCode::kFailedPrecondition;
    case kOk:
    case kUsage:
      break;
  }
  return absl::StatusCode::kInvalidArgument;
}

}  // namespace

absl::Status Failure(Exit exit, std::string_view message) {
  absl::Status status(StatusCodeOf(exit), base::ToAbsl(message));
  status.SetPayload(kExitPayload, absl::Cord(std::string(1, static_cast<char>('0' + exit))));
  return status;
}

absl::Status WithExit(Exit exit, const absl::Status& status) {
  return status.ok() ? status : Failure(exit, base::Message(status));
}

Exit ExitOf(const absl::Status& status) {
  if (const auto digit = status.GetPayload(kExitPayload); digit.has_value()) {
    return static_cast<Exit>((*digit)[0] - '0');
  }
  switch (status.code()) {
    case absl::StatusCode::kOk:
      return kOk;
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kAborted:
    case absl::StatusCode::kUnauthenticated:
      return kUnreachable;
    case absl::StatusCode::kDataLoss:
      return kDamaged;
    case absl::StatusCode::kPermissionDenied:
      return kKey;
    default:
      return kUsage;
  }
}

absl::Status RestoreFailure(const absl::Status& status) {
  if (absl::IsAlreadyExists(status)) return WithExit(kUnsafe, status);
  return restore::IsUnproven(status) ? WithExit(kUnproven, status) : status;
}

}  // namespace ops
