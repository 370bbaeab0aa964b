// Which sources a program was built from. Thread-safe.
#pragma once

namespace build_info {

// The first 12 digits of the Git commit, with "-dirty" appended if tracked files had changes.
// "unknown" for sources that came neither from a checkout nor from `git archive`.
const char* Commit();

// If the command line is `PROGRAM --version`, prints "NAME VERSION (commit COMMIT)" and returns
// true. Started as etcdctl or etcdutl it returns false, because etcd's tools have no such flag.
bool PrintVersionIfRequested(const char* name, int argc, char** argv);

}  // namespace build_info
