#include "undelete/one_change.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "kube/diff.h"
#include "kube/metadata.h"
#include "kube/secrets.h"
#include "undelete/cluster.h"
#include "undelete/execution.h"
#include "undelete/follow_up.h"
#include "undelete/revert.h"

namespace undelete {
namespace {

// Their members are independent, so one comes back even if a later change removed the last other.
constexpr std::string_view kFreeMaps[] = {"labels",       "annotations", "data",     "binaryData",
                                          "nodeSelector", "resources",   "requests", "limits"};
constexpr std::string_view kAnnotationsPath = ".metadata.annotations.";
constexpr size_t kTouchedNamedMax = 3;

// One field in the three versions; null where it is absent.
struct FieldVersions {
  const Json& before;
  const Json& after;
  const Json& current;
};

const Json& MemberOrNull(const Json& map, const std::string& name) {
  static const Json absent;
  const auto member = map.find(name);
  return member == map.end() ? absent : *member;
}

// A field that holds null is not absent. While versions are compared it holds a binary value, which
// no JSON text has.
void SwapNullAndBinary(Json& value) {
  if (!value.is_structured()) return;
  for (Json& member : value) {
    if (member.is_null()) {
      member = Json::binary({});
    } else if (member.is_binary()) {
      member = nullptr;
    } else {
      SwapNullAndBinary(member);
    }
  }
}

// Nothing unless it is a list whose items have different names, or absent.
std::optional<std::vector<std::string>> NamesOfItems(const Json& list) {
  if (!list.is_array() && !list.is_null()) return std::nullopt;
  std::vector<std::string> names;
  for (const Json& item : list) names.push_back(kube::TextAt(item, "name"));
  const std::set<std::string> distinct(names.begin(), names.end());
  if (distinct.size() < names.size() || distinct.contains("")) return std::nullopt;
  return names;
}

Json ItemsByName(const Json& list) {
  Json items = Json::object();
  for (const Json& item : list) items[kube::TextAt(item, "name")] = item;
  return items;
}

bool IsLeftAlone(std::string_view path) {
  if (path.starts_with(kAnnotationsPath)) {
    return kube::IsControllerAnnotation(path.substr(kAnnotationsPath.size()));
  }
  return path == ".status" || path == ".apiVersion" ||
         (path.starts_with(".metadata.") && !path.starts_with(".metadata.labels") &&
          path != ".metadata.annotations");
}

class Unmaker {
 public:
  explicit Unmaker(Unmade* result) : result_(result) {}

  // `path` has a leading dot.
  Json Field(const std::string& path, const FieldVersions& field, bool is_item = false) {
    const auto& [before, after, current] = field;
    if (before == after || IsLeftAlone(path)) return current;
    const bool is_free = std::ranges::count(kFreeMaps, path.substr(path.rfind('.') + 1)) > 0;
    const auto is_map = [&](const Json& one) {
      return one.is_object() || (is_free && one.is_null());
    };
    if (is_map(before) && is_map(after) && is_map(current)) return Map(path, field);
    if (current == after) {
      result_->done = false;
      return before;
    }
    if (std::optional<Json> list = NamedList(path, field)) return *std::move(list);
    // The change added or removed a map, and a later one wrote into it. An item keeps its name, and
    // an empty map is a value.
    const Json& written = before.is_null() ? after : before;
    if (!is_item && (before.is_null() || after.is_null()) && current.is_object() &&
        written.is_object() && !written.empty()) {
      return Map(path, field);
    }
    // Every `kubectl apply` rewrites it.
    if (path.ends_with("/last-applied-configuration")) return current;
    result_->touched.push_back(path.substr(std::min<size_t>(1, path.size())));
    result_->done = result_->done && current == before;
    return current;
  }

 private:
  Json Map(const std::string& path, const FieldVersions& map) {
    Json merged = map.current.is_null() ? Json::object() : map.current;
    std::set<std::string> names;
    for (const Json* side : {&map.before, &map.after}) {
      for (const auto& member : side->items()) names.insert(member.key());
    }
    for (const std::string& name : names) {
      const Json& now = MemberOrNull(map.current, name);
      Json value = Field(path + "." + name,
                         {MemberOrNull(map.before, name), MemberOrNull(map.after, name), now});
      if (value == now) continue;
      if (value.is_null()) {
        merged.erase(name);
      } else {
        merged[name] = std::move(value);
      }
    }
    return merged.empty() && (map.before.is_null() || map.current.is_null()) ? Json() : merged;
  }

  // Nothing if it is no such list, or the change moved its items.
  std::optional<Json> NamedList(const std::string& path, const FieldVersions& list) {
    const auto before = NamesOfItems(list.before), after = NamesOfItems(list.after);
    std::optional<std::vector<std::string>> order = NamesOfItems(list.current);
    if (!before || !after || !order) return std::nullopt;
    const Json old_items = ItemsByName(list.before), new_items = ItemsByName(list.after);
    const auto also_in = [](std::vector<std::string> names, const Json& items) {
      std::erase_if(names, [&](const std::string& name) { return !items.contains(name); });
      return names;
    };
    if (also_in(*before, new_items) != also_in(*after, old_items)) return std::nullopt;

    // An item that comes back follows the one that it followed.
    auto place = order->begin();
    for (const std::string& name : *before) {
      const auto found = std::ranges::find(*order, name);
      place = (found == order->end() ? order->insert(place, name) : found) + 1;
    }
    for (const std::string& name : *after) {
      if (std::ranges::count(*order, name) == 0) order->push_back(name);
    }
    const Json items = ItemsByName(list.current);
    Json merged;
    for (const std::string& name : *order) {
      Json item = Field(
          fmt::format("{}[{}]", path, name),
          {MemberOrNull(old_items, name), MemberOrNull(new_items, name), MemberOrNull(items, name)},
          /*is_item=*/true);
      if (!item.is_null()) merged.push_back(std::move(item));
    }
    return merged.is_null() && list.before.is_array() && list.current.is_array() ? Json::array()
                                                                                 : merged;
  }

  Unmade* const result_;
};

absl::Status TouchedBy(const std::string& change, std::vector<std::string> paths) {
  const size_t more = paths.size() - std::min(paths.size(), kTouchedNamedMax);
  paths.resize(paths.size() - more);
  return base::MakeStatus(absl::StatusCode::kAborted, "{} also touched {}{}", change,
                          fmt::join(paths, ", "),
                          more > 0 ? fmt::format(" and {} more", more) : "");
}

absl::Status DeletedSince(std::string_view when) {
  return base::MakeStatus(absl::StatusCode::kAborted,
                          "it was deleted {}, which touched every field; --at in place of "
                          "--change brings back the whole version before the change",
                          when);
}

// A field may have been changed and changed back, which only the backups show.
absl::Status CheckUntouched(const OneChange& change, const Unmade& now) {
  for (const OneChange::Later& later : change.later) {
    Unmade then = UnmakeChange(change.before, change.after, later.object);
    if (then.touched.empty()) continue;
    return TouchedBy(fmt::format("the later change of revision {}", later.revision),
                     std::move(then.touched));
  }
  if (now.touched.empty()) return absl::OkStatus();
  return TouchedBy("a change that the backups do not have", now.touched);
}

// Each field goes back to the manager that it had before our write, or its next apply would fail.
absl::Status HandFieldsBack(Cluster& cluster, const Target& target, const Json& before_write) {
  return UntilDone([&]() -> absl::StatusOr<bool> {
    ASSIGN_OR_RETURN(const Json live, cluster.Get(target));
    Json managers = OriginalManagers({.original = before_write}, live);
    if (managers.is_null()) return true;
    ASSIGN_OR_RETURN(
        const Response patched,
        cluster.Patch(target, live, {{"metadata", {{"managedFields", std::move(managers)}}}}));
    if (!patched.ok() && !IsStale(patched)) return Refusal(patched, live);
    return patched.ok();
  });
}

// Fills in the report's item, and returns what to write; null: nothing.
absl::StatusOr<Json> PlanUnmaking(const OneChange& change, const Json& live, Report* report) {
  for (const OneChange::Later& later : change.later) {
    if (later.object.is_null()) return DeletedSince(fmt::format("at revision {}", later.revision));
  }
  if (live.is_null() || IsTerminating(live) ||
      kube::At(live, "metadata.uid") != kube::At(change.after, "metadata.uid")) {
    return DeletedSince("since");
  }
  *report = {.items = {{.key = change.key, .action = Action::kSkip}}};
  Item& item = report->items[0];
  Unmade unmade = UnmakeChange(change.before, change.after, live);
  if (unmade.done) {
    item.detail = unmade.touched.empty() ? "that change has no field that a revert writes"
                                         : "that change is undone already";
    return Json();
  }
  RETURN_IF_ERROR(CheckUntouched(change, unmade));

  Json from = live, to = unmade.object;
  kube::HideSecrets(from, to);
  item.action = Action::kRevert;
  item.detail = kube::Summary(kube::Compare(from, to));
  item.diff = kube::UnifiedDiff(from, to);
  if (change.unchecked > 0) {
    report->warnings.push_back(fmt::format(
        "{} later version(s) could not be checked: one may have changed these fields, and another "
        "changed them back",
        change.unchecked));
  }
  for (const kube::FieldChange& field : kube::Compare(change.before, change.after)) {
    if (field.IsRoutine() || !IsLeftAlone("." + field.path)) continue;
    report->warnings.push_back(
        fmt::format("that change also wrote {}, which a revert leaves as it is", field.path));
  }
  if (std::string warning = ScalingWarning(change.key, live, unmade.object); !warning.empty()) {
    report->warnings.push_back(std::move(warning));
  }
  return std::move(unmade.object);
}

}  // namespace

Unmade UnmakeChange(const Json& before, const Json& after, const Json& current) {
  std::array versions = {before, after, current};
  for (Json& version : versions) SwapNullAndBinary(version);
  Unmade result;
  result.object = Unmaker(&result).Field("", {versions[0], versions[1], versions[2]});
  SwapNullAndBinary(result.object);
  return result;
}

Report RevertOneChange(const OneChange& change, Api* api, bool dry_run) {
  Report report;
  absl::Status outcome;
  if (api == nullptr) {
    const Json& newest = change.later.empty() ? change.after : change.later.back().object;
    outcome = PlanUnmaking(change, newest, &report).status();
  } else {
    Cluster cluster(*api);
    const Target target{change.key, kube::TextAt(change.after, "apiVersion")};
    outcome = UntilDone([&]() -> absl::StatusOr<bool> {
      ASSIGN_OR_RETURN(const Json live, cluster.Get(target));
      ASSIGN_OR_RETURN(const Json unmade, PlanUnmaking(change, live, &report));
      if (unmade.is_null()) return true;
      if (dry_run && !cluster.HasAdmission().value_or(false)) return true;
      ASSIGN_OR_RETURN(const Response updated,
                       cluster.Update(target, unmade, {.dry_run = dry_run}));
      if (IsStale(updated)) return false;
      // Who may only read can still plan.
      if (dry_run && (updated.ok() || IsWriteDenied(updated))) return true;
      if (!updated.ok()) return Refusal(updated, unmade);
      if (const absl::Status handed = HandFieldsBack(cluster, target, live); !handed.ok()) {
        report.warnings.push_back(fmt::format(
            "{} manages the reverted fields, so an apply may need --force-conflicts: {}",
            kOurManager, base::Message(handed)));
      }
      return true;
    });
  }
  if (outcome.ok()) return report;
  return {.items = {{.key = change.key,
                     .action = Action::kFail,
                     .detail = std::string(base::Message(outcome)),
                     .error = outcome.code()}}};
}

}  // namespace undelete
