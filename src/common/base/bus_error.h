// For tools that map a db file. Call it before any thread starts.
#pragma once

#include <unistd.h>

#include <csignal>

#include "base/standard_streams.h"

namespace base {

// A mapped page that cannot be read raises SIGBUS, which would end the tool without a word.
inline void ExitOnBusError() {
  std::signal(SIGBUS, [](int /*signal*/) {
    WriteLastWords(
        "Error: a page of the db file cannot be read: it was truncated meanwhile, or the disk is "
        "failing. Try a copy of it\n");
    ::_exit(1);
  });
}

}  // namespace base
