// The files of web/ and the chart library, embedded at build time.
#pragma once

#include <span>
#include <string_view>

namespace dashboard {

struct WebFile {
  std::string_view name;
  std::string_view bytes;
};

std::span<const WebFile> WebFiles();

}  // namespace dashboard
