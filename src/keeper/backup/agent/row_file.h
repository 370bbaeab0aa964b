// The file in the state directory that holds capture::KnownRows. It only adds a comparison, so a
// failure is logged and stops nothing. Blocking; any thread.
#pragma once

#include <optional>
#include <string_view>

#include "agent/context.h"
#include "capture/known_rows.h"

namespace agent {

void SaveKnownRows(const Context& context, std::string_view encoded);
// None: there is no file, or it is of another timeline.
std::optional<capture::KnownRows> LoadKnownRows(const Context& context,
                                                const catalog::Timeline& timeline);
void ForgetKnownRows(const Context& context);

}  // namespace agent
