#include "maintenance/scratch.h"

#include "base/testing.h"

namespace maintenance {
namespace {

TEST(ScratchFolderTest, WhatAKilledProcessLeftIsSweptAndWhatLivesStays) {
  const base::ScratchDirectory state;
  const repository::Environment env{base::PosixFiles(), base::SystemClock(), base::SystemRandom()};
  const std::string left = state / "scratch/0123456789abcdef";
  ASSERT_OK(base::MakeDirectories(env.files, left + "/data", 0700));
  ASSERT_OK(base::WriteFileAtomically(env.files, left + "/data/db", "readable", 0600));

  ASSERT_OK_AND_ASSIGN(auto first, ScratchFolder::Make(env, state.path()));
  EXPECT_FALSE(base::Exists(env.files, left));
  ASSERT_OK(base::WriteFileAtomically(env.files, first->path() + "/db", "readable", 0600));

  ASSERT_OK_AND_ASSIGN(auto second, ScratchFolder::Make(env, state.path()));
  EXPECT_TRUE(base::Exists(env.files, first->path() + "/db"));
  EXPECT_NE(first->path(), second->path());
  first.reset();
  second.reset();
  ASSERT_OK_AND_ASSIGN(const auto names, env.files.List(state / "scratch"));
  EXPECT_TRUE(names.empty());
}

}  // namespace
}  // namespace maintenance
