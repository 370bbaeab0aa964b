// Environment variables in logs. A pure function.
#pragma once

#include <string>
#include <string_view>

namespace base {

// `entry` is NAME=VALUE. The value is hidden if the name suggests a credential, as do the variables
// that images and charts set for themselves, such as ETCD_ROOT_PASSWORD.
inline std::string ShownVariable(std::string_view entry) {
  const std::string_view name = entry.substr(0, entry.find('='));
  for (const std::string_view word : {"PASS", "PWD", "SECRET", "TOKEN", "KEY", "CRED", "USER"}) {
    if (name.find(word) != std::string_view::npos) return std::string(name) + "=<hidden>";
  }
  return std::string(entry);
}

}  // namespace base
