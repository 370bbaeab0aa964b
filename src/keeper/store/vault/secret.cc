#include "vault/secret.h"

#include <sodium.h>
#include <sys/stat.h>

#include <cstdlib>
#include <fstream>
#include <map>
#include <utility>

#include "base/mutex.h"
#include "base/process.h"
#include "base/shell_command.h"
#include "base/status.h"

namespace vault {
namespace {

// The group may read and write: Kubernetes gives it that on the volumes of a pod with an fsGroup.
constexpr uint32_t kModeBitsRefused = 017;

// A pipe can be read only once, and so its text is kept.
absl::StatusOr<std::string> FromPipe(const std::string& path, const struct stat& pipe) {
  static base::Mutex mutex;
  static auto& texts = *new std::map<std::pair<dev_t, ino_t>, Secret>();
  const base::MutexLock lock(mutex);
  Secret& kept = texts[{pipe.st_dev, pipe.st_ino}];
  if (kept.empty()) {
    std::ifstream stream;
    stream.rdbuf()->pubsetbuf(nullptr, 0);  // a buffer would not be wiped
    stream.open(path, std::ios::binary);
    std::string text(kSecretBytesMax + 1, '\0');
    stream.read(text.data(), std::ssize(text));
    text.resize(static_cast<size_t>(stream.gcount()));
    Secret read(std::move(text));
    if (!stream.eof()) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "{}: it cannot be read, or has more than {} bytes", path,
                              kSecretBytesMax);
    }
    kept = std::move(read);
  }
  return std::string(kept.view());
}

absl::StatusOr<std::string> FromFile(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
  if ((info.mode & kModeBitsRefused) != 0) {
    return base::MakeStatus(
        absl::StatusCode::kFailedPrecondition,
        "{}: its mode {:04o} lets others at the secret; chmod 0600 it (0660 and 0440 do too)", path,
        info.mode);
  }
  if (struct stat real{}; ::stat(path.c_str(), &real) == 0 && S_ISFIFO(real.st_mode))
    return FromPipe(path, real);
  if (info.size_bytes > kSecretBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "{}: {} bytes are too many for a secret", path, info.size_bytes);
  }
  return base::ReadFile(files, path);
}

absl::StatusOr<std::string> FromEnvironment(const std::string& name) {
  const char* value = std::getenv(name.c_str());
  if (value == nullptr) {
    return base::MakeStatus(absl::StatusCode::kNotFound, "environment variable {} is not set",
                            name);
  }
  const std::string_view text = value;
  if (text.size() > kSecretBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "environment variable {} is too long for a secret", name);
  }
  return std::string(text);
}

}  // namespace

void Wipe(void* data, size_t n) { ::sodium_memzero(data, n); }

Secret::Secret(std::string&& text) : text_(text) { Wipe(text.data(), text.size()); }

Secret::Secret(Secret&& other) noexcept { *this = std::move(other); }

Secret& Secret::operator=(Secret&& other) noexcept {
  // Short strings lie inside the object, so moving one leaves its bytes behind: swap, then wipe.
  if (this != &other) {
    text_.swap(other.text_);
    Wipe(other.text_.data(), other.text_.size());
    other.text_.clear();
  }
  return *this;
}

Secret::~Secret() { Wipe(text_.data(), text_.capacity()); }

absl::StatusOr<Secret> ReadSecret(base::Files& files, const SecretOrigin& origin) {
  const int given =
      int{!origin.file.empty()} + int{!origin.environment.empty()} + int{!origin.command.empty()};
  if (given != 1) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "a secret comes from a file, an environment variable or a command: "
                            "give one of them, not {}",
                            given);
  }
  std::string text;
  std::string named;
  if (!origin.file.empty()) {
    ASSIGN_OR_RETURN(text, FromFile(files, origin.file));
    named = origin.file;
  } else if (!origin.environment.empty()) {
    ASSIGN_OR_RETURN(text, FromEnvironment(origin.environment));
    named = fmt::format("environment variable {}", origin.environment);
  } else {
    named = "the command for a secret";
    const auto command = base::ShellCommand(origin.command);
    RETURN_IF_ERROR(base::Annotate(command.status(), named));
    const absl::Status status = base::RunForOutput(
        {.command = *command, .own_group = true},
        {.timeout = origin.command_timeout, .bytes_max = kSecretBytesMax}, &text);
    if (!status.ok()) {
      Wipe(text.data(), text.size());
      return base::Annotate(status, named);
    }
  }
  std::string_view kept = text;
  if (kept.ends_with('\n')) kept.remove_suffix(1);
  if (kept.ends_with('\r') && kept.size() < text.size()) kept.remove_suffix(1);
  Wipe(text.data() + kept.size(), text.size() - kept.size());
  text.resize(kept.size());
  if (text.empty()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: the secret is empty", named);
  }
  return Secret(std::move(text));
}

}  // namespace vault
