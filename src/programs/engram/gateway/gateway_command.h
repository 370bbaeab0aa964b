// `engram gateway`: a TCP proxy that gives clients one fixed address for a cluster. Main thread.
#pragma once

#include <span>
#include <string>
#include <string_view>

namespace engram {

// `args` follow the word "gateway". Returns the exit status; a gateway that has started runs until
// a signal ends the process.
int RunGateway(std::span<const std::string> args, std::string_view program);

}  // namespace engram
