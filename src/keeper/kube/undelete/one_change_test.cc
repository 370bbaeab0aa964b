#include "undelete/one_change.h"

#include "base/testing.h"

namespace undelete {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

Unmade UnmakeTexts(const char* before, const char* after, const char* current) {
  return UnmakeChange(Json::parse(before), Json::parse(after), Json::parse(current));
}

TEST(UnmakeChange, PutsBackWhatWasSetAddedAndRemovedAndKeepsTheRest) {
  const Unmade unmade = UnmakeTexts(
      R"({"metadata": {"generation": 1}, "spec": {"a": 1, "gone": 1}, "status": 1})",
      R"({"metadata": {"generation": 2, "labels": {"x": "1"}}, "spec": {"a": 2, "new": {"n": 1}}, "status": 2})",
      R"({"metadata": {"generation": 3, "labels": {"x": "1", "y": "1"}}, "spec": {"a": 2, "new": {"n": 1}, "b": null}, "status": 3})");
  EXPECT_EQ(
      unmade.object,
      Json::parse(
          R"({"metadata": {"generation": 3, "labels": {"y": "1"}}, "spec": {"a": 1, "gone": 1, "b": null}, "status": 3})"));
  EXPECT_THAT(unmade.touched, ElementsAre());
  EXPECT_FALSE(unmade.done);
}

TEST(UnmakeChange, ItemsGoByTheirNamesAndComeBackToTheirPlaces) {
  const Unmade unmade =
      UnmakeTexts(R"({"env": [{"name": "a", "v": 1}, {"name": "b"}, {"name": "c"}]})",
                  R"({"env": [{"name": "a", "v": 2}, {"name": "c"}, {"name": "d"}]})",
                  R"({"env": [{"name": "e"}, {"name": "a", "v": 2, "w": 1}, {"name": "d"}]})");
  EXPECT_EQ(
      unmade.object,
      Json::parse(R"({"env": [{"name": "e"}, {"name": "a", "v": 1, "w": 1}, {"name": "b"}]})"));
  EXPECT_THAT(unmade.touched, ElementsAre());
}

TEST(UnmakeChange, ALaterSiblingInAMapThatTheChangeAddedOrRemovedIsNoConflict) {
  const auto unmade = [](const char* before, const char* after, const char* current) {
    const Unmade result = UnmakeTexts(before, after, current);
    EXPECT_THAT(result.touched, ElementsAre()) << current;
    EXPECT_FALSE(result.done) << current;
    return result.object.dump();
  };
  EXPECT_EQ(unmade("{}", R"({"m": {"x": 1}})", R"({"m": {"x": 1, "y": 1}})"), R"({"m":{"y":1}})");
  EXPECT_EQ(unmade("{}", R"({"m": {"n": {"x": 1}, "e": {}}})",
                   R"({"m": {"n": {"x": 1, "y": 1}, "e": {}}})"),
            R"({"m":{"n":{"y":1}}})");
  EXPECT_EQ(unmade("{}", R"({"m": {"l": [{"name": "a"}]}})",
                   R"({"m": {"l": [{"name": "a"}, {"name": "b"}]}})"),
            R"({"m":{"l":[{"name":"b"}]}})");
  EXPECT_EQ(unmade(R"({"m": {"x": 1}})", "{}", R"({"m": {"y": 1}})"), R"({"m":{"x":1,"y":1}})");
}

TEST(UnmakeChange, NullIsAValue) {
  EXPECT_EQ(UnmakeTexts(R"({"a": null})", R"({"a": 1})", R"({"a": 1, "k": [null]})").object.dump(),
            R"({"a":null,"k":[null]})");
  EXPECT_EQ(UnmakeTexts("{}", R"({"a": null})", R"({"a": null, "k": 2})").object.dump(),
            R"({"k":2})");
  EXPECT_THAT(UnmakeTexts(R"({"a": 1})", "{}", R"({"a": null})").touched, ElementsAre("a"));
}

TEST(UnmakeChange, NamesWhatALaterChangeTouched) {
  const auto touched = [](const char* before, const char* after, const char* current) {
    const Unmade unmade = UnmakeTexts(before, after, current);
    EXPECT_FALSE(unmade.done) << current;
    return unmade.touched;
  };
  EXPECT_THAT(touched(R"({"a": 1})", R"({"a": 2})", R"({"a": 3})"), ElementsAre("a"));
  EXPECT_THAT(touched(R"({"a": 1})", R"({"a": 2})", "{}"), ElementsAre("a"));
  EXPECT_THAT(touched(R"({"a": 1, "b": 1})", R"({"a": 2, "b": 2})", R"({"a": 1, "b": 2})"),
              ElementsAre("a"));
  EXPECT_THAT(touched(R"({"args": [1]})", R"({"args": [1, 2]})", R"({"args": [1, 2, 3]})"),
              ElementsAre("args"));
  EXPECT_THAT(touched("{}", R"({"probe": {"x": 1}})", R"({"probe": {"x": 2, "y": 1}})"),
              ElementsAre("probe.x"));
  EXPECT_THAT(touched("{}", R"({"m": {}})", R"({"m": {"x": 1}})"), ElementsAre("m"));
  EXPECT_THAT(touched(R"({"m": {}})", "{}", R"({"m": {"x": 1}})"), ElementsAre("m"));
  EXPECT_THAT(touched(R"({"probe": {"x": 1, "y": 1}})", R"({"probe": {"y": 1}})", "{}"),
              ElementsAre("probe"));
  EXPECT_THAT(touched("{}", R"({"l": [{"name": "a"}]})", R"({"l": [{"name": "a", "v": 1}]})"),
              ElementsAre("l[a]"));
  EXPECT_THAT(touched(R"({"l": [{"name": "a"}, {"name": "b"}]})",
                      R"({"l": [{"name": "b"}, {"name": "a"}]})",
                      R"({"l": [{"name": "b"}, {"name": "a"}, {"name": "c"}]})"),
              ElementsAre("l"));
}

TEST(RevertOneChange, SeesAFieldThatWasChangedAndChangedBack) {
  OneChange change{.before = {{"a", 1}}, .after = {{"a", 2}}};
  const auto item = [&] { return RevertOneChange(change, nullptr, true).items.at(0); };
  EXPECT_EQ(item().action, Action::kRevert);
  change.later = {{7, {{"a", 3}}}, {8, {{"a", 2}}}};
  EXPECT_EQ(item().error, absl::StatusCode::kAborted);
  EXPECT_THAT(item().detail, HasSubstr("revision 7 also touched a"));
  change.later.push_back({9, {{"a", 1}}});
  EXPECT_EQ(item().action, Action::kSkip);
  change.later.push_back({10, nullptr});
  EXPECT_THAT(item().detail, HasSubstr("deleted"));
}

TEST(RevertOneChange, DoesNotReachIntoANamesake) {
  const auto version = [](const char* uid, int value) {
    return Json{{"metadata", {{"uid", uid}}}, {"a", value}};
  };
  OneChange change{.before = version("1", 1), .after = version("1", 2)};
  const auto item = [&] { return RevertOneChange(change, nullptr, true).items.at(0); };
  change.later = {{7, nullptr}, {8, version("2", 2)}};
  EXPECT_EQ(item().error, absl::StatusCode::kAborted);
  EXPECT_THAT(item().detail, HasSubstr("deleted at revision 7"));
  change.later = {{8, version("2", 2)}};  // the deletion fell into a gap
  EXPECT_EQ(item().error, absl::StatusCode::kAborted);
}

TEST(RevertOneChange, SaysWhatOfTheChangeStays) {
  const OneChange change{.before = Json::parse(R"({"metadata": {}, "a": 1})"),
                         .after = Json::parse(R"({"metadata": {"finalizers": ["x"]}, "a": 2})")};
  EXPECT_THAT(RevertOneChange(change, nullptr, true).warnings,
              ElementsAre(HasSubstr("metadata.finalizers")));
}

}  // namespace
}  // namespace undelete
