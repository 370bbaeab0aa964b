#include "base/links.h"

#include <sys/stat.h>

namespace base {

bool HasAnotherName(const Files& files, const std::string& path) {
  if (&files != &PosixFiles()) return false;
  struct stat info {};
  return ::lstat(path.c_str(), &info) != 0 || S_ISLNK(info.st_mode) || info.st_nlink > 1;
}

}  // namespace base
