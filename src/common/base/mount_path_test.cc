#include "base/mount_path.h"

#include <gtest/gtest.h>

namespace base {
namespace {

TEST(MountPath, OnlyThreeOctalDigitsAfterABackslashAreOneByte) {
  EXPECT_EQ(UnescapeMountPath(R"(/my\040disk\011a\054b\134040\040)"), "/my disk\ta,b\\040 ");
  for (const char* plain : {"", R"(/a\b\08x\777)", R"(/a\04)", R"(\)"})
    EXPECT_EQ(UnescapeMountPath(plain), plain);
}

}  // namespace
}  // namespace base
