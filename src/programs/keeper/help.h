// The examples in the help of each command. Main thread only.
#pragma once

#include "commands.h"

namespace keeper {

void AddExamples(Command* root);

}  // namespace keeper
