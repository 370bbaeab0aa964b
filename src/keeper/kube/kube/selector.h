// Label selectors as kubectl's --selector takes them. A value; thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace kube {

class Selector {
 public:
  // "app=web,tier!=db,env in (a,b),env notin (c),canary,!legacy"; at most 4096 bytes. The empty
  // selector matches everything. InvalidArgument quotes the term that is wrong.
  static absl::StatusOr<Selector> Parse(std::string_view typed);

  bool empty() const { return terms_.empty(); }
  bool Matches(const nlohmann::json& object) const;

 private:
  struct Term {
    std::string label;
    std::vector<std::string> values;  // empty: any value
    bool negated = false;
  };
  static bool ParseTerm(std::string_view text, Term* term);

  std::vector<Term> terms_;
};

}  // namespace kube
