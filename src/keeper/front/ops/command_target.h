// What a suggested command needs so that it runs as printed. Blocking; any thread.
#pragma once

#include <string>
#include <string_view>

#include "changes/describe.h"
#include "ops/context.h"

namespace ops {

// The kubeconfig is the admin.conf that the cluster bundles or, if there is only one cluster, the
// one that kubectl would use. A wrong guess does no harm: `undelete` refuses another cluster.
changes::CommandTarget TargetOf(const Context& context);

// With the flags by which the running command found its backups.
std::string ReadingCommand(const Context& context, std::string_view verb);

// For commands that need a configuration, such as `backup`: of all flags, only --config. If
// `context` has none, the command is one for a keeper's host.
changes::CommandTarget ConfiguredTargetOf(const Context& context);
std::string ConfiguredCommand(const Context& context, std::string_view verb);
// The shell comment that ends such a command if the caller has no configuration; else empty.
std::string WhereToRun(const Context& context);

}  // namespace ops
