#include "agent/triggers.h"

#include "base/testing.h"

namespace agent {
namespace {

TEST(SnapshotTriggers, WantsASnapshotWhenMostKeysAreGoneButNotForChurn) {
  const catalog::Object last{.last_revision = 10, .key_count = 100};
  SnapshotTriggers triggers(0.5);
  triggers.OnRevision(last, 10, -100);  // the snapshot has it
  for (int64_t revision = 11; revision < 100; revision += 2) {
    triggers.OnRevision(last, revision, 40);
    triggers.OnRevision(last, revision + 1, -40);
  }
  triggers.OnRevision(last, 101, -50);
  EXPECT_EQ(triggers.why(), "");
  triggers.OnRevision(last, 102, -1);
  EXPECT_NE(triggers.why(), "");
}

TEST(SnapshotTriggers, KeepsAReasonThatNoSnapshotHasAnswered) {
  SnapshotTriggers triggers(0.5);
  triggers.Want("first");
  triggers.Begin();
  triggers.End(false);
  EXPECT_EQ(triggers.why(), "first");
  triggers.Begin();
  triggers.Want("meanwhile");
  triggers.End(true);
  EXPECT_EQ(triggers.why(), "meanwhile");
  triggers.Begin();
  triggers.End(true);
  EXPECT_EQ(triggers.why(), "");
}

}  // namespace
}  // namespace agent
