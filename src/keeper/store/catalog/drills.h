// A drill's result, which the stores keep at the start of its report's note. Any thread.
#pragma once

#include <optional>
#include <string>

#include "catalog/inventory.h"

namespace catalog {

// Nothing for an object that is no drill's report.
inline std::optional<bool> DrillPassed(const Object& object) {
  if (object.kind != Kind::kDrill) return std::nullopt;
  const std::string result = object.note.substr(0, object.note.find(':'));
  return result == "passed" || result == "failed" ? std::optional(result == "passed")
                                                  : std::nullopt;
}

// A person's note takes the place of the last one, but never of a drill's result.
inline std::string NoteAfter(const Object& object, const std::string& note) {
  const std::optional<bool> passed = DrillPassed(object);
  if (!passed.has_value()) return note;
  return (*passed ? "passed" : "failed") + (note.empty() ? "" : ": " + note);
}

}  // namespace catalog
