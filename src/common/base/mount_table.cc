#include "base/mount_table.h"

#include <charconv>
#include <sstream>
#include <utility>

#include "base/cgroup.h"

namespace base {

std::vector<MountEntry> ParseMountTable(std::string_view text) {
  std::vector<MountEntry> mounts;
  std::istringstream lines{std::string(text)};
  for (std::string line; std::getline(lines, line);) {
    // ID PARENT DEVICE ROOT POINT OPTIONS TAG... - TYPE SOURCE OPTIONS, where SOURCE may be empty
    MountEntry mount;
    std::string word;
    std::istringstream fields(line);
    fields >> mount.id >> word >> mount.device >> mount.root >> mount.point;
    while (fields >> word && word != "-") mount.follows_host |= word.starts_with("master:");
    if (!std::getline((fields >> mount.type).ignore(), mount.source, ' ')) continue;
    while (std::getline(fields, word, ',')) mount.options.push_back(UnescapeMountPath(word));
    for (std::string* path : {&mount.root, &mount.point, &mount.source})
      *path = UnescapeMountPath(*path);
    mounts.push_back(std::move(mount));
  }
  return mounts;
}

std::vector<MountEntry> MountTable() { return ParseMountTable(ReadOrEmpty(kMountTablePath)); }

std::string UnescapeMountPath(std::string_view text) {
  std::string path;
  while (!text.empty()) {
    uint8_t byte = 0;
    const bool escaped = text.size() >= 4 && text[0] == '\\' &&
                         std::from_chars(&text[1], text.data() + 4, byte, 8) ==
                             std::from_chars_result{text.data() + 4, std::errc()};
    path += escaped ? static_cast<char>(byte) : text[0];
    text.remove_prefix(escaped ? 4 : 1);
  }
  return path;
}

}  // namespace base
