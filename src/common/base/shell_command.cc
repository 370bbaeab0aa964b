#include "base/shell_command.h"

#include <unistd.h>

#include <string_view>

#include "base/status.h"

namespace base {
namespace {

// Returns the words without their quotes, or none if a shell might do more than split the line.
std::vector<std::string> PlainWords(std::string_view line) {
  constexpr std::string_view kSyntax = "|&;<>()$`\\*?[#~\n";
  std::vector<std::string> words;
  bool in_word = false;
  for (size_t i = 0; i < line.size(); ++i) {
    const char c = line[i];
    const bool blank = c == ' ' || c == '\t';
    if (!blank && !in_word) words.emplace_back();
    in_word = !blank;
    if (c == '\'' || c == '"') {
      const size_t end = line.find_first_of(c == '"' ? "\"$`\\" : "'", i + 1);
      if (end == std::string_view::npos || line[end] != c) return {};
      words.back() += line.substr(i + 1, end - i - 1);
      i = end;
    } else if (c == '\\' && i + 1 < line.size() && line[i + 1] != '\n') {
      words.back() += line[++i];
    } else if (kSyntax.find(c) != std::string_view::npos || (c == '=' && words.size() == 1)) {
      return {};
    } else if (!blank) {
      words.back() += c;
    }
  }
  return words;
}

}  // namespace

absl::StatusOr<std::vector<std::string>> ShellCommand(const std::string& line,
                                                      const std::vector<std::string>& arguments,
                                                      const std::string& shell) {
  std::vector<std::string> words = {shell, "-c",
                                    arguments.empty() ? line : "exec " + line + " \"$@\"", shell};
  if (::access(shell.c_str(), X_OK) != 0) words = PlainWords(line);
  if (words.empty()) {
    return MakeStatus(absl::StatusCode::kFailedPrecondition,
                      "this system has no {}: give one program and its arguments, without "
                      "variables, patterns or pipes",
                      shell);
  }
  words.insert(words.end(), arguments.begin(), arguments.end());
  return words;
}

}  // namespace base
