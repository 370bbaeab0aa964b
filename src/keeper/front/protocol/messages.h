// What a command and the daemon on the same state directory exchange; see "The daemon's socket" in
// docs/keeper/json.md. Pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "agent/results.h"

namespace protocol {

// The socket is STATE_DIR/api/keeper.sock.
inline constexpr char kSocketDirName[] = "api";
inline constexpr char kSocketName[] = "keeper.sock";
inline constexpr std::string_view kClustersRoute = "/v1/clusters/";
inline constexpr size_t kDaemonResponseBytesMax = size_t{64} << 20;

// JSON. Daemons that predate the socket write the same into their answer files.
std::string EncodeResponse(const agent::BackupResult& result);
std::string EncodeResponse(const agent::BundleResult& result);
std::string EncodeResponse(const absl::Status& error, int exit_status);

// An error is the daemon's, or DataLoss if `body` is no response.
absl::StatusOr<agent::BackupResult> DecodeSnapshotResponse(std::string_view body);
absl::StatusOr<agent::BundleResult> DecodeBundleResponse(std::string_view body);

}  // namespace protocol
