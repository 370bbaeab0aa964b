// The server's own reading of a data directory, for `recover`.
#pragma once

#include "base/clock.h"
#include "base/files.h"
#include "recover/judge.h"

namespace keeper {

// The arguments outlive it.
recover::Judge ServersJudge(base::Files& files, base::Clock& clock);

}  // namespace keeper
