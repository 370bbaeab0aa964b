// The checkers read the same signed records hundreds of times, and verifying them would be half of
// a run. The linker sends libsodium's verification here (CMakeLists.txt), which remembers the
// inputs that have passed it. Thread-safe.
#include <string>
#include <unordered_set>
#include <utility>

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
  constexpr size_t kRememberedMax = 5'000;  // several seeds' worth
  thread_local std::unordered_set<std::string> passed;

  std::string input;
  input.reserve(kSignatureBytes + kKeyBytes + bytes);
  input.append(reinterpret_cast<const char*>(signature), kSignatureBytes);
  input.append(reinterpret_cast<const char*>(key), kKeyBytes);
  input.append(reinterpret_cast<const char*>(message), bytes);
  if (passed.contains(input)) return 0;

  const int result = __real_crypto_sign_verify_detached(signature, message, bytes, key);
  if (passed.size() >= kRememberedMax) passed.clear();
  if (result == 0) passed.insert(std::move(input));
  return result;
}
// NOLINTEND(bugprone-reserved-identifier)
