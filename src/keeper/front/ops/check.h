// `check`: whether configuration, keys, clock, clusters and stores work, before they are needed.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "config/config.h"
#include "repository/setup.h"

namespace ops {

class CheckResult {
 public:
  struct Line {
    std::string result;  // "ok", "warning" or "FAILED"
    std::string what;
    std::string text;
  };

  void Ok(const std::string& what, std::string_view text);
  void Warning(const std::string& what, std::string_view text);
  void Failed(const std::string& what, std::string_view text);
  // Ok with `text`, or Failed with the message of `status`.
  void Status(const std::string& what, const absl::Status& status, std::string_view text);

  void Append(const CheckResult& more);

  const std::vector<Line>& lines() const { return lines_; }
  // kUnreachable if a check failed.
  absl::Status outcome() const;

 private:
  std::vector<Line> lines_;
};

struct CheckRequest {
  std::vector<const config::Cluster*> clusters;
  std::vector<std::string> config_warnings;  // from loading the configuration
};
CheckResult Check(repository::Environment env, const config::Config& config,
                  const CheckRequest& request);
nlohmann::json ToJson(const CheckResult& result);

}  // namespace ops
