// Arbitrary bytes as a time or revision that somebody typed, as a key that is printed, as an
// encrypted value, as a Host header and as a command line.
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/check.h"
#include "base/shell_command.h"
#include "base/utf8.h"
#include "text/encryption_prefix.h"
#include "text/escape.h"
#include "text/hosts.h"
#include "text/times.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  const auto zone = [](std::chrono::seconds time) {
    return std::chrono::seconds(time.count() / 15'000'000 % 2 == 0 ? 3600 : 7200);
  };
  const auto time = text::ParseTime(input, std::chrono::seconds(1'798'223'019), zone);
  if (time.ok()) CHECK(!text::TimeWithZone(*time, zone).empty());
  const auto revision = text::ParseNamedRevision(input);
  if (revision.ok() && revision->has_value()) CHECK((*revision)->revision >= 0);
  const std::string value = "k8s:enc:" + std::string(input);
  const std::string_view prefix = text::EncryptionPrefixOf(value);
  CHECK(prefix.empty() || (prefix.ends_with(':') && value.starts_with(prefix)));
  const std::string hidden = text::RecordedPrefixOf("/any", value);
  CHECK(hidden.empty() || text::NameSameKey(hidden, prefix));
  CHECK(!text::IsOwnHost(std::string(input.substr(0, input.find('\0'))) + ".example"));
  const auto command = base::ShellCommand(std::string(input), {}, "/no/shell");
  if (command.ok()) CHECK(!command->empty());

  for (const std::string& printed : {text::Escape(input), text::ShellQuote(input)}) {
    CHECK(base::IsUtf8(printed));
    CHECK(printed.find_first_of("\x1b\n\r") == std::string::npos);
    CHECK(text::Escape(printed) == printed);
  }
  return 0;
}
