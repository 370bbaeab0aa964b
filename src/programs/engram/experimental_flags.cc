#include "experimental_flags.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/check.h"
#include "base/go_text.h"

namespace engram {
namespace {

constexpr std::string_view kAliasGroup = "Deprecated";

struct Alias {
  std::string_view name;
  std::string_view gate = {};
  std::string_view flag = {};  // without a gate; empty if that is `name` without its prefix

  std::string_view target() const {
    return flag.empty() ? name.substr(kExperimentalPrefix.size()) : flag;
  }
};

constexpr Alias kAliases[] = {
    {"experimental-backend-bbolt-freelist-type"},
    {"experimental-bootstrap-defrag-threshold-megabytes"},
    {"experimental-compact-hash-check-enabled", "CompactHashCheck"},
    {"experimental-compact-hash-check-time"},
    {"experimental-compaction-batch-limit"},
    {"experimental-compaction-sleep-interval"},
    {"experimental-corrupt-check-time"},
    {"experimental-distributed-tracing-address"},
    {"experimental-distributed-tracing-instance-id"},
    {"experimental-distributed-tracing-sampling-rate"},
    {"experimental-distributed-tracing-service-name"},
    {"experimental-downgrade-check-time"},
    {"experimental-enable-distributed-tracing"},
    {"experimental-enable-lease-checkpoint", "LeaseCheckpoint"},
    {"experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"},
    {"experimental-initial-corrupt-check", "InitialCorruptCheck"},
    {"experimental-max-learners"},
    {"experimental-memory-mlock"},
    {"experimental-peer-skip-client-san-verification"},
    {"experimental-set-member-localaddr", "SetMemberLocalAddr"},
    {"experimental-snapshot-catch-up-entries", {}, "snapshot-catchup-entries"},  // its key in files
    {"experimental-snapshot-catchup-entries"},
    {"experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"},
    {"experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"},
    {"experimental-warning-apply-duration"},
    {"experimental-warning-unary-request-duration"},
    {"experimental-watch-progress-notify-interval"},
};

Flag GateAlias(const Alias& alias) {
  const auto set = [gate = alias.gate](Config& config, std::string_view text) {
    const auto enabled = base::ParseGoBool(text);
    if (!enabled) return absl::InvalidArgumentError("parse error");
    // feature_gates starts with the aliases' settings, so that its own come later and win.
    const std::string setting = fmt::format("{}={},", gate, *enabled);
    config.feature_gates.insert(config.aliased_gates.size(), setting);
    config.aliased_gates += setting;
    return absl::OkStatus();
  };
  return {alias.name, FlagType::kBool, set, "", kAliasGroup, ""};
}

Flag FlagAlias(const Alias& alias, const Flag& target) {
  const auto set = [target](Config& config, std::string_view text) {
    return config.IsGiven(std::string(target.name)) ? absl::OkStatus() : target.set(config, text);
  };
  return {alias.name, target.type, set, "", kAliasGroup, ""};
}

}  // namespace

void AddExperimentalFlags(std::vector<Flag>* flags) {
  for (const Alias& alias : kAliases) {
    if (!alias.gate.empty()) {
      flags->push_back(GateAlias(alias));
      continue;
    }
    const auto target = std::find_if(flags->begin(), flags->end(),
                                     [&](const Flag& flag) { return flag.name == alias.target(); });
    CHECK(target != flags->end());
    flags->push_back(FlagAlias(alias, *target));
  }
}

std::string SuccessorOf(std::string_view flag) {
  for (const Alias& alias : kAliases) {
    if (alias.name != flag) continue;
    return alias.gate.empty() ? fmt::format("--{}", alias.target())
                              : fmt::format("--feature-gates={}", alias.gate);
  }
  return "";
}

}  // namespace engram
