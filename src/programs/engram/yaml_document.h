// The first document of a YAML text, read as etcd reads its configuration file: YAML 1.1 in UTF-8
// or UTF-16, any line ends, anchors and merge keys, and the last of two equal keys wins. The parser
// is libyaml, of which etcd's is a port; yaml-cpp differs from it in most of these. Thread-safe.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace engram {

inline constexpr size_t kYamlBytesMax = 1 << 20;

struct YamlNode {
  enum class Kind { kNull, kScalar, kSequence, kMap };
  Kind kind = Kind::kNull;
  size_t line = 0;  // from 1

  std::string text;                                // kScalar
  bool quoted = false;                             // kScalar: a string whatever it looks like
  std::vector<const YamlNode*> items;              // kSequence
  std::map<std::string, const YamlNode*> entries;  // kMap

  // The value of a scalar that YAML 1.1 takes for a boolean: true, Yes, ON, y, ...
  std::optional<bool> AsBool() const;
  // The value of a scalar that it takes for a number (0x10, 1_000, 8e9), in decimal digits if it is
  // a whole number.
  std::optional<std::string> AsNumber() const;
};

struct YamlDocument {
  const YamlNode* root = nullptr;                // never null; kNull for an empty text
  std::vector<std::unique_ptr<YamlNode>> nodes;  // owns them all; an alias shares its node
  std::vector<std::string> warnings;             // about text that has no effect, with its line
};

// InvalidArgument "line 3: what is wrong".
absl::StatusOr<YamlDocument> ParseYamlDocument(std::string_view text);

}  // namespace engram
