#include "kube/managers.h"

#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace kube {
namespace {

nlohmann::json ManagerEntry(const char* manager, const char* time, const char* fields) {
  nlohmann::json entry = {
      {"manager", manager}, {"operation", "Update"}, {"fieldsV1", nlohmann::json::parse(fields)}};
  if (time != nullptr) entry["time"] = time;
  return entry;
}

nlohmann::json ManagedObject(const char* spec, const std::vector<nlohmann::json>& entries) {
  return {{"metadata", {{"managedFields", entries}}}, {"spec", nlohmann::json::parse(spec)}};
}

constexpr char kOwnsA[] = R"({"f:spec": {"f:a": {}}})";
constexpr char kOwnsB[] = R"({"f:spec": {"f:b": {}}})";
constexpr char kOwnsBoth[] = R"({"f:spec": {"f:a": {}, "f:b": {}}})";

TEST(ManagerOfChange, IsTheOneWhoseEntryIsNewOrRenewed) {
  const auto first = ManagedObject(R"({"a": 1, "b": 1})", {ManagerEntry("helm", "1", kOwnsBoth)});
  const auto second = ManagedObject(R"({"a": 1, "b": 2})", {ManagerEntry("helm", "1", kOwnsA),
                                                            ManagerEntry("edit", "1", kOwnsB)});
  const auto third = ManagedObject(R"({"a": 2, "b": 2})", {ManagerEntry("helm", "2", kOwnsA),
                                                           ManagerEntry("edit", "1", kOwnsB)});
  EXPECT_EQ(ManagerOfChange(nullptr, first, false), "helm");
  EXPECT_EQ(ManagerOfChange(first, second, true), "edit");
  EXPECT_EQ(ManagerOfChange(second, third, false), "helm");
  EXPECT_EQ(ManagerOfChange(nullptr, third, false), "");
  EXPECT_EQ(ManagerOfChange(third, first, false), "") << "a copy was put back";
}

TEST(ManagerOfChange, TheOwnerOfAValueCountsOnlyWhereItsTimeCannotTell) {
  constexpr char kOwnsImage[] =
      R"({"f:spec": {"f:list": {"k:{\"name\":\"c\"}": {"f:image": {}}}}})";
  const auto change = [&](const char* time, bool close_in_time) {
    const std::vector entries = {ManagerEntry("ci", time, kOwnsImage),
                                 ManagerEntry("other", "9", kOwnsB)};
    return ManagerOfChange(
        ManagedObject(R"({"b": 1, "list": [{"name": "c", "image": 1}]})", entries),
        ManagedObject(R"({"b": 1, "list": [{"name": "c", "image": 2}]})", entries), close_in_time);
  };
  EXPECT_EQ(change("1", true), "ci");
  EXPECT_EQ(change(nullptr, false), "ci");
  EXPECT_EQ(change("1", false), "");
}

TEST(ManagerOfChange, WhoeverOwnsOnlyAPartOfTheNewValuesHasNotWrittenThem) {
  const std::vector entries = {ManagerEntry("kubelet", "1", kOwnsA)};
  const auto author = [&](const char* spec) {
    nlohmann::json after = ManagedObject(spec, entries);
    after["metadata"]["resourceVersion"] = "2";
    return ManagerOfChange(ManagedObject(R"({"a": 1, "list": [1]})", entries), after, true);
  };
  EXPECT_EQ(author(R"({"a": 2, "list": [1]})"), "kubelet");
  EXPECT_EQ(author(R"({"a": 2, "list": [1], "nodeName": "n1"})"), "");
  EXPECT_EQ(author(R"({"a": 2, "list": [1, 2]})"), "");
}

TEST(ManagerOfChange, WhoeverLosesAFieldHasNotRemovedIt) {
  EXPECT_EQ(
      ManagerOfChange(ManagedObject(R"({"a": 1, "b": 1})", {ManagerEntry("helm", "1", kOwnsBoth)}),
                      ManagedObject(R"({"a": 1})", {ManagerEntry("helm", "1", kOwnsA)}), true),
      "");
}

TEST(ManagerOfChange, TheApiServersPlaceholderIsNoManager) {
  const auto applied = ManagedObject(
      R"({"a": 1, "b": 2})",
      {ManagerEntry("before-first-apply", nullptr, kOwnsA), ManagerEntry("kubectl", "1", kOwnsB)});
  EXPECT_EQ(ManagerOfChange(ManagedObject(R"({"a": 1})", {}), applied, false), "kubectl");
}

TEST(ManagerOfChange, IsNoneWithoutUsableManagedFields) {
  for (const char* text : {"null", "[]", R"({"metadata": {"managedFields": 1}})",
                           R"({"metadata": {"managedFields": [1, {"manager": []}]}})"}) {
    EXPECT_EQ(ManagerOfChange(nullptr, nlohmann::json::parse(text), true), "") << text;
  }
  const std::vector odd = {
      ManagerEntry("x", "1", R"({"f:spec": {"k:{": {}, "k:1": {}, "v:": {}, "": 1, "f:a": 2}})")};
  EXPECT_EQ(ManagerOfChange(ManagedObject("[1]", odd), ManagedObject("[2]", odd), true), "");
}

}  // namespace
}  // namespace kube
