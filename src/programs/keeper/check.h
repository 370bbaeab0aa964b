// The table of `check`, which `init` prints too. Main thread only.
#pragma once

#include <string>

#include "ops/check.h"

namespace keeper {

std::string ChecksTable(const ops::CheckResult& result);

}  // namespace keeper
