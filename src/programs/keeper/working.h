// Much of a command's time can go into steps that do not announce themselves, such as listing a
// distant store. Commands that neither prompt nor serve show at least that they are at work.
#pragma once

#include "command.h"

namespace keeper {

// Wraps those commands of `root` in a base::Progress. Once, on the main thread.
void ShowCommandsAtWork(engramctl::Command* root);

}  // namespace keeper
