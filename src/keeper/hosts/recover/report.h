// What a recovery or a check did and found. Plain values and pure functions, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "drill/report.h"
#include "recover/plan.h"

namespace recover {

struct Report {
  std::string cluster;
  std::string by;   // user@host
  Journal journal;  // of a check: Action::kNothing, a token, and when it began
  std::vector<Member> members;
  std::vector<drill::Phase> steps, checks;
  base::Duration rto{0};  // from the first attempt until Kubernetes worked
  base::Duration waited_for_services{0};

  bool Passed() const;
  // No write that is older was lost. Nothing unless data was restored.
  std::optional<base::Duration> Rpo() const;
};

// The stored form: docs/keeper/formats.md.
nlohmann::json ReportJson(const Report& report);
// The last lines of a run.
std::string ReportText(const Report& report, const std::string& recover_command);
// "20260810T021406Z-TOKEN.json".
std::string ReportName(const Report& report);

}  // namespace recover
