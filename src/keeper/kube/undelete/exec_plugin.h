// Gets credentials from a kubeconfig's exec plugin. Blocking; any thread.
#pragma once

#include <string_view>

#include "absl/status/statusor.h"
#include "undelete/kubeconfig.h"

namespace undelete {

// The plugin shares our standard error and may prompt on a terminal. It has 5 minutes, and may
// print 1 MiB. Errors are Unauthenticated and never quote its output.
absl::StatusOr<Credentials> RunExecPlugin(const ExecPlugin& plugin, const Kubeconfig& config);

// Reads what a plugin printed: an ExecCredential.
absl::StatusOr<Credentials> ParseExecCredential(std::string_view output);

}  // namespace undelete
