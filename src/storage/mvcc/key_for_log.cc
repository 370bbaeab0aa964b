#include "mvcc/key_for_log.h"

#include "mvcc/usage_table.h"

namespace mvcc {

bool MayLogKey(std::string_view key) {
  return key.size() <= 1 || key.starts_with(kKubernetesPrefix) || key == "/registry" ||
         key == "/registry0";
}

std::string KeyForLog(std::string_view key) {
  return std::string(MayLogKey(key) ? key : "(other)");
}

}  // namespace mvcc
