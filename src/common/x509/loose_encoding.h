// What Engram accepts in a certificate, and Go does not. A pure function.
#pragma once

#include <string_view>

#include "x509/certificate.h"

namespace x509 {

// Names the first such encoding; empty if there is none.
std::string_view LooseEncodingOf(const Certificate& certificate);

}  // namespace x509
