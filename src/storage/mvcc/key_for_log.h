// Applications put secrets such as session tokens into key names, and more people may read a log
// than the store (docs/decisions/0202). Pure functions.
#pragma once

#include <string>
#include <string_view>

namespace mvcc {

// True for the keys of Kubernetes, and for the bounds of ranges that reveal no name.
bool MayLogKey(std::string_view key);
// Returns the key if it may be logged, or else "(other)".
std::string KeyForLog(std::string_view key);

}  // namespace mvcc
