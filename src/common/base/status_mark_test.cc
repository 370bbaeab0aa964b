#include "base/status_mark.h"

#include <gtest/gtest.h>

#include "base/status.h"

namespace base {
namespace {

TEST(StatusMark, StaysOnAnErrorThatGetsContext) {
  constexpr StatusMark kFirst{"test/first"};
  constexpr StatusMark kSecond{"test/second"};
  const absl::Status marked = kSecond.On(kFirst.On(absl::DataLossError("page 7")));
  const absl::Status annotated = Annotate(Annotate(marked, "commit"), "db file");
  EXPECT_EQ(Message(annotated), "db file: commit: page 7");
  EXPECT_TRUE(absl::IsDataLoss(annotated));
  EXPECT_TRUE(kFirst.IsOn(annotated) && kSecond.IsOn(annotated));
  EXPECT_FALSE(kFirst.IsOn(Annotate(absl::DataLossError("page 7"), "commit")));
}

}  // namespace
}  // namespace base
