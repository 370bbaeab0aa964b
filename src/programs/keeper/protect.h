// The command `protect`. Main thread only.
#pragma once

#include "commands.h"

namespace keeper {

Command ProtectCommand();

}  // namespace keeper
