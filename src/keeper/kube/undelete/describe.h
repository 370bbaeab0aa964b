// A report as lines for people. Pure function, thread-safe.
#pragma once

#include <string>

#include "undelete/plan.h"

namespace undelete {

// Objects with the same fate are counted by kind; with `each_object` they get a line each. The
// verbs are in the past tense if the plan was `applied`. Control characters are escaped.
struct DescribeOptions {
  bool applied = false;
  bool each_object = false;
};
std::string Describe(const Report& report, const DescribeOptions& options);

}  // namespace undelete
