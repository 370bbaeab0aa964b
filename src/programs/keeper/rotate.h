// The commands that change the keys or the store of every keeper. Main thread only.
#pragma once

#include "commands.h"

namespace keeper {

Command RotateCommand();
Command UpgradeCommand();
Command StoreCommand();

}  // namespace keeper
