// The server's flags as environment variables. A pure function, thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace bundle {

// "wal-dir" for ETCD_WAL_DIR; empty for a variable that sets no flag.
inline std::string FlagOfVariable(std::string_view name) {
  constexpr std::string_view kPrefix = "ETCD_";
  std::string flag(name.starts_with(kPrefix) ? name.substr(kPrefix.size()) : "");
  for (char& c : flag) c = c == '_' ? '-' : static_cast<char>(c | 0x20);
  return flag;
}

}  // namespace bundle
