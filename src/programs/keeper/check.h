// The checks of `check`, which `init` runs too. Main thread only.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/status.h"
#include "commands.h"

namespace keeper {

class Checks {
 public:
  void Ok(std::string what, std::string text) { Add("ok", std::move(what), std::move(text)); }
  void Failed(std::string what, std::string text) {
    Add("FAILED", std::move(what), std::move(text));
    failed_ = true;
  }
  void Warning(std::string what, std::string text) {
    Add("warning", std::move(what), std::move(text));
  }
  void Status(const std::string& what, const absl::Status& status, std::string text) {
    status.ok() ? Ok(what, std::move(text)) : Failed(what, std::string(base::Message(status)));
  }
  bool failed() const { return failed_; }
  const std::vector<std::vector<std::string>>& rows() const { return rows_; }
  nlohmann::json Json() const {
    nlohmann::json out = nlohmann::json::array();
    for (const auto& row : rows_) {
      out.push_back({{"result", row[0]}, {"what", row[1]}, {"text", row[2]}});
    }
    return out;
  }

 private:
  void Add(std::string result, std::string what, std::string text) {
    rows_.push_back({std::move(result), std::move(what), std::move(text)});
  }
  std::vector<std::vector<std::string>> rows_;
  bool failed_ = false;
};

// `warnings` are those of loading the session's configuration.
Checks CheckAll(const Session& session, const std::vector<const config::Cluster*>& clusters,
                const std::vector<std::string>& warnings);

}  // namespace keeper
