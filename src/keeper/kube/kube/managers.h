// Who made a change, by an object's managedFields. A pure function; thread-safe. It never throws,
// whatever the shape of the JSON.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

namespace kube {

// The field manager whose write turned `before` (null: it created the object) into `after`, the
// very next version. Not escaped. Empty where the object does not single one out: the API server
// records no manager for an update that only removes fields, or for a deletion.
//
// A manager's time is in whole seconds, so its second write within one leaves no trace but the
// values. Only if the two versions are `close_in_time` does the owner of all those count.
std::string ManagerOfChange(const nlohmann::json& before, const nlohmann::json& after,
                            bool close_in_time);

}  // namespace kube
