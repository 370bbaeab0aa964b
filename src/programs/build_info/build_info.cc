#include "build_info/build_info.h"

#include <cstdio>
#include <string_view>

namespace build_info {

bool PrintVersionIfRequested(const char* name, int argc, char** argv) {
  if (argc != 2 || std::string_view(argv[1]) != "--version") return false;

  std::string_view started_as = argv[0];
  started_as.remove_prefix(started_as.rfind('/') + 1);  // npos + 1 is 0
  if (started_as == "etcdctl" || started_as == "etcdutl") return false;

  std::printf("%s %s (commit %s)\n", name, ENGRAM_VERSION, Commit());
  return true;
}

}  // namespace build_info
