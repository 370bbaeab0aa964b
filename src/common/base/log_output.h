// Where log lines go: a standard stream, a file with rotation, or the journal. Internal to the
// log; one thread at a time.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/log.h"

namespace base {

class LogOutput {
 public:
  virtual ~LogOutput() = default;
  // Writes a whole line at once, so that lines of several processes on one file do not mix. May
  // block for ever. False if the line is lost.
  virtual bool Write(std::string_view line, LogLevel level) = 0;
};

// `name` is one of LogConfig::outputs.
absl::StatusOr<std::unique_ptr<LogOutput>> OpenLogOutput(const std::string& name,
                                                         const LogConfig& config);

// For the simulator, which checks what is logged: until it is called with null, `output` alone gets
// every line from level info on, without sampling. Calls do not nest.
void DivertLog(LogOutput* output);

}  // namespace base
