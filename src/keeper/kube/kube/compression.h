// The frames in which kube-apiserver 1.38 may compress a value before it encrypts it. Pure
// functions, thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace kube {

bool IsCompressed(std::string_view value);

// Requires IsCompressed. DataLoss: it is damaged. InvalidArgument: it holds more than
// kValueBytesMax. Unimplemented: its algorithm is neither DEFLATE nor none.
absl::StatusOr<std::string> Decompress(std::string_view frame);

}  // namespace kube
