// Marks the error of a connection to a port on which nothing listens.
#pragma once

#include "base/status_mark.h"

namespace net {

inline constexpr base::StatusMark kConnectionRefused{"engram/connection-refused"};

}  // namespace net
