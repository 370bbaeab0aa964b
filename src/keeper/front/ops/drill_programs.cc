#include "ops/drill_programs.h"

#include <unistd.h>

#include <charconv>
#include <optional>
#include <string_view>
#include <utility>

#include "base/process.h"
#include "base/status.h"
#include "ops/first_config.h"

namespace ops {
namespace {

using MinorVersion = std::pair<unsigned, unsigned>;

std::optional<MinorVersion> MinorVersionOf(std::string_view text) {
  MinorVersion version;
  const char* const end = text.data() + text.size();
  const auto [dot, error] = std::from_chars(text.data(), end, version.first);
  if (error != std::errc() || dot == end || *dot != '.') return std::nullopt;
  if (std::from_chars(dot + 1, end, version.second).ec != std::errc()) return std::nullopt;
  return version;
}

// etcd and Engram both print "etcd Version: 3.7.3". A program that does not is tried all the same.
bool IsOlderServer(const std::string& program, const std::string& data_version) {
  constexpr std::string_view kLabel = "etcd Version: ";
  std::string output;
  const absl::Status ran =
      base::RunForOutput({.command = {program, "--version"}, .hidden_prefix = "ETCD_"},
                         {.timeout = std::chrono::seconds(30), .bytes_max = 64 << 10}, &output);
  const size_t at = output.find(kLabel);
  if (!ran.ok() || at == std::string::npos) return false;
  const auto own = MinorVersionOf(std::string_view(output).substr(at + kLabel.size()));
  return own.has_value() && own < MinorVersionOf(data_version);
}

}  // namespace

absl::StatusOr<std::string> ServerFor(const catalog::Object& snapshot,
                                      const std::string& preferred) {
  const std::string& version =
      snapshot.storage_version->empty() ? *snapshot.server_version : *snapshot.storage_version;
  absl::Status none = absl::NotFoundError("neither engram nor etcd is installed");
  for (const std::string& name : {preferred, std::string("engram"), std::string("etcd")}) {
    const std::string path = name.starts_with('/') ? name : FindProgram(name);
    if (::access(path.c_str(), X_OK) != 0) continue;
    if (!IsOlderServer(path, version)) return path;
    none = base::MakeStatus(absl::StatusCode::kNotFound,
                            "no installed server opens data of etcd {}", version);
  }
  return none;
}

}  // namespace ops
