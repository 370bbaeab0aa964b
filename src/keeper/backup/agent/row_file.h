// Where capture::KnownRows come from: a file in the state directory, or else the stores. They only
// add a comparison, so a failure is logged and stops nothing. Blocking; any thread.
#pragma once

#include <optional>
#include <string_view>

#include "agent/context.h"
#include "capture/known_rows.h"
#include "capture/states.h"

namespace agent {

void SaveKnownRows(const Context& context, std::string_view encoded);
// None: there is no file, or it is of another timeline.
std::optional<capture::KnownRows> LoadKnownRows(const Context& context,
                                                const catalog::Timeline& timeline);
void ForgetKnownRows(const Context& context);
// Those of a state that this keeper has not seen, by a restore. None without an identity.
std::optional<capture::KnownRows> RestoreKnownRows(const Context& context,
                                                   const catalog::Timeline& timeline,
                                                   const capture::KnownState& state);

}  // namespace agent
