#include "base/files.h"

#include <unistd.h>

#include "base/testing.h"

namespace base {
namespace {

TEST(RemoveTree, RemovesLinksAndLeavesWhatTheyLeadTo) {
  const ScratchDirectory scratch;
  Files& files = PosixFiles();
  const std::string tree = scratch / "tree";
  const std::string kept = scratch / "kept";
  for (const std::string& dir : {tree, tree + "/sub", kept}) {
    ASSERT_OK(files.MakeDirectory(dir, 0700));
    ASSERT_OK(WriteFileAtomically(files, dir + "/file", "x", 0600));
  }
  ASSERT_EQ(::symlink(kept.c_str(), (tree + "/sub/to-a-folder").c_str()), 0);
  ASSERT_EQ(::symlink("file", (tree + "/to-a-file").c_str()), 0);
  ASSERT_EQ(::symlink("nowhere", (tree + "/sub/dangling").c_str()), 0);
  ASSERT_OK(RemoveTree(files, tree));
  EXPECT_FALSE(Exists(files, tree));
  EXPECT_THAT(ReadFile(files, kept + "/file"), IsOkAndHolds("x"));
  EXPECT_OK(RemoveTree(files, tree)) << "that is gone";

  ASSERT_EQ(::symlink(kept.c_str(), tree.c_str()), 0);
  ASSERT_OK(RemoveTree(files, tree));
  EXPECT_THAT(ReadFile(files, kept + "/file"), IsOkAndHolds("x"));
}

}  // namespace
}  // namespace base
