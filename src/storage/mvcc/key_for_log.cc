#include "mvcc/key_for_log.h"

#include "base/bytes.h"
#include "base/sha256.h"
#include "mvcc/usage_table.h"

namespace mvcc {

bool MayLogKey(std::string_view key) {
  return key.size() <= 1 || key.starts_with(kKubernetesPrefix) || key == "/registry" ||
         key == "/registry0";
}

std::string KeyForLog(std::string_view key) {
  if (MayLogKey(key)) return std::string(key);
  const base::Digest digest = base::Sha256(key);
  return "sha256:" + base::ToHex(base::DigestBytes(digest).substr(0, 4));
}

}  // namespace mvcc
