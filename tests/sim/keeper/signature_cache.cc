// The checkers read the same signed records hundreds of times, and verifying them would be half of
// a run. The linker sends libsodium's verification here (CMakeLists.txt), which remembers the
// inputs that have passed it. Thread-safe.
#include <mutex>
#include <set>
#include <string>

#include "base/sha256.h"

// NOLINTBEGIN(bugprone-reserved-identifier): the linker chooses these names.
extern "C" int __real_crypto_sign_verify_detached(const unsigned char* signature,
                                                  const unsigned char* message,
                                                  unsigned long long bytes,
                                                  const unsigned char* key);

extern "C" int __wrap_crypto_sign_verify_detached(const unsigned char* signature,
                                                  const unsigned char* message,
                                                  unsigned long long bytes,
                                                  const unsigned char* key) {
  constexpr size_t kSignatureBytes = 64;
  constexpr size_t kKeyBytes = 32;
  constexpr size_t kRememberedMax = 100'000;
  static std::mutex mutex;
  static std::set<base::Digest> passed;

  std::string input(reinterpret_cast<const char*>(signature), kSignatureBytes);
  input.append(reinterpret_cast<const char*>(key), kKeyBytes);
  input.append(reinterpret_cast<const char*>(message), bytes);
  const base::Digest digest = base::Sha256(input);
  if (const std::lock_guard lock(mutex); passed.contains(digest)) return 0;

  const int result = __real_crypto_sign_verify_detached(signature, message, bytes, key);
  const std::lock_guard lock(mutex);
  if (passed.size() >= kRememberedMax) passed.clear();
  if (result == 0) passed.insert(digest);
  return result;
}
// NOLINTEND(bugprone-reserved-identifier)
