#include "kube/selector.h"

#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace kube {
namespace {

TEST(Selector, MatchesAsKubectlDoes) {
  const auto object = nlohmann::json::parse(R"({"metadata":{"labels":{"a.io/app":"web","e":""}}})");
  const std::pair<const char*, bool> cases[] = {
      {"", true},         {"a.io/app=web", true}, {"a.io/app == db", false},
      {"x!=y", true},     {"e=", true},           {"a.io/app in (db, web),e", true},
      {"!e", false},      {"x notin (a)", true},  {"e, a.io/app notin (db,web)", false},
      {"x in (a)", false}};
  for (const auto& [typed, matches] : cases) {
    ASSERT_OK_AND_ASSIGN(const Selector selector, Selector::Parse(typed));
    EXPECT_EQ(selector.Matches(object), matches) << typed;
  }
}

TEST(Selector, RefusesWhatItCannotRead) {
  for (const char* typed :
       {" ", ",", "a,", "=b", "a=b=c", "a in b", "a in (b", "!a=b", "a b", "a>1"}) {
    EXPECT_THAT(Selector::Parse(typed), base::StatusIs(absl::StatusCode::kInvalidArgument))
        << typed;
  }
}

}  // namespace
}  // namespace kube
