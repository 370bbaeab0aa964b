#pragma once

#include <string>

#include "base/files.h"

namespace base {

// Whether the file at `path` could still be opened after `path` is removed or replaced: it is a
// symbolic link, or the file has another hard link. True if that cannot be found out. Only the real
// file system has links.
bool HasAnotherName(const Files& files, const std::string& path);

}  // namespace base
