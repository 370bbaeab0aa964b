#include "kube/managers.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <string_view>

#include "kube/codecs.h"
#include "kube/object.h"

namespace kube {
namespace {

// What an element of a fieldsV1 path selects: "f:NAME" a member, "k:KEYS" the item of a list with
// these keys, and "v:VALUE" that item of a set. nullptr: there is none.
const nlohmann::json* SelectedBy(std::string_view element, const nlohmann::json* parent) {
  if (parent == nullptr) return nullptr;
  if (element.starts_with("f:")) {
    const auto member = parent->find(element.substr(2));
    return member == parent->end() ? nullptr : &*member;
  }
  const bool by_keys = element.starts_with("k:");
  if (!parent->is_array() || (!by_keys && !element.starts_with("v:"))) return nullptr;
  const absl::StatusOr<nlohmann::json> wanted = DecodeDocument(element.substr(2), 0);
  if (!wanted.ok() || (by_keys && !wanted->is_object())) return nullptr;
  const auto matches = [&](const nlohmann::json& item) {
    if (!by_keys) return item == *wanted;
    for (auto key = wanted->begin(); key != wanted->end(); ++key) {
      const auto member = item.find(key.key());
      if (member == item.end() || *member != *key) return false;
    }
    return true;
  };
  const auto item = std::find_if(parent->begin(), parent->end(), matches);
  return item == parent->end() ? nullptr : &*item;
}

using Values = std::set<const nlohmann::json*>;

// Adds the values of `after` that were set or changed, and that `fields` has.
void FindOwnNewValues(const nlohmann::json& fields, const nlohmann::json* before,
                      const nlohmann::json* after, Values* own) {
  if (after == nullptr || !fields.is_object() || (before != nullptr && *before == *after)) return;
  // The members of a map may belong to others.
  if (fields.empty() && (before == nullptr || !after->is_object())) own->insert(after);
  for (auto field = fields.begin(); field != fields.end(); ++field) {
    FindOwnNewValues(*field, SelectedBy(field.key(), before), SelectedBy(field.key(), after), own);
  }
}

// Whether `after` has a value that was set or changed, and is not among the `known` ones.
bool HasOtherNewValue(const nlohmann::json* before, const nlohmann::json& after,
                      const Values& known) {
  if (known.contains(&after) || (before != nullptr && *before == after)) return false;
  if (!after.is_structured()) return true;
  const bool both_lists = after.is_array() && before != nullptr && before->is_array();
  size_t index = 0;
  for (auto child = after.begin(); child != after.end(); ++child, ++index) {
    const nlohmann::json* earlier = nullptr;
    if (after.is_object()) {
      earlier = SelectedBy("f:" + child.key(), before);
    } else if (both_lists && std::find(before->begin(), before->end(), *child) != before->end()) {
      continue;
    } else if (both_lists && before->size() == after.size()) {
      earlier = &(*before)[index];
    }
    if (HasOtherNewValue(earlier, *child, known)) return true;
  }
  return false;
}

// Some writes record no manager, such as a pod's binding, which also changes a condition that
// another owns. So owning one of the new values is not enough.
bool OwnsAllNewValues(const nlohmann::json& fields, const nlohmann::json& before,
                      const nlohmann::json& after) {
  Values own;
  FindOwnNewValues(fields, &before, &after, &own);
  if (own.empty()) return false;
  for (const char* of_server : {"f:resourceVersion", "f:generation", "f:managedFields"}) {
    own.insert(SelectedBy(of_server, SelectedBy("f:metadata", &after)));
  }
  return !HasOtherNewValue(&before, after, own);
}

// An entry that only loses fields to another manager keeps its time. One that is older than an
// earlier write was put back by a client.
bool IsNewOrRenewed(const nlohmann::json& entry, const nlohmann::json& before) {
  const std::string time = TextAt(entry, "time");
  for (const nlohmann::json& earlier : ListAt(before, "metadata.managedFields")) {
    const auto same = [&](const char* member) { return At(earlier, member) == At(entry, member); };
    if (same("manager") && same("operation") && same("subresource") && same("time")) return false;
    if (!time.empty() && time < TextAt(earlier, "time")) return false;
  }
  return true;
}

}  // namespace

std::string ManagerOfChange(const nlohmann::json& before, const nlohmann::json& after,
                            bool close_in_time) {
  std::set<std::string> renewed, owners;
  for (const nlohmann::json& entry : ListAt(after, "metadata.managedFields")) {
    const std::string manager = TextAt(entry, "manager");
    // The API server's names for writes whose managers it does not know.
    if (manager == "before-first-apply" || manager == "ancient-changes") continue;
    if (IsNewOrRenewed(entry, before)) {
      renewed.insert(manager);
    } else if ((close_in_time || At(entry, "time").is_null()) &&  // as of the subresource scale
               OwnsAllNewValues(At(entry, "fieldsV1"), before, after)) {
      owners.insert(manager);
    }
  }
  const std::set<std::string>& found = renewed.empty() ? owners : renewed;
  return found.size() == 1 ? *found.begin() : "";
}

}  // namespace kube
