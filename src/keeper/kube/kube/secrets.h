// Keeps the data of Secrets out of what is shown. Pure functions, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>

namespace kube {

bool IsSecret(const nlohmann::json& object);

// In a Secret, replaces each value of data and stringData with "(hidden)", and so each annotation
// that may hold a copy of them, such as kubectl's last-applied-configuration. Other objects stay as
// they are. Returns whether anything was hidden.
bool HideSecrets(nlohmann::json& object);

// The same for two versions of an object, either of which may be null. Values that differ become
// "(hidden, before)" and "(hidden, after)", so that a diff still shows which keys changed.
bool HideSecrets(nlohmann::json& before, nlohmann::json& after);

}  // namespace kube
