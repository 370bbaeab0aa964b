#include "base/mount_table.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace base {
namespace {

using ::testing::ElementsAre;
using ::testing::FieldsAre;

TEST(MountTable, HasEachWholeLine) {
  EXPECT_THAT(
      ParseMountTable(R"(7 1 8:1 /a\040b /my\040disk rw shared:2 master:3 - ext4 /dev/sda1 rw
8 1 0:5 / /cut rw
9 1 0:6 / / rw - overlay  ro,upperdir=/up\054per
)"),
      ElementsAre(
          FieldsAre(7, "8:1", "/a b", "/my disk", "ext4", "/dev/sda1", ElementsAre("rw"), true),
          FieldsAre(9, "0:6", "/", "/", "overlay", "", ElementsAre("ro", "upperdir=/up,per"),
                    false)));
}

TEST(MountTable, OnlyThreeOctalDigitsAfterABackslashAreOneByte) {
  EXPECT_EQ(UnescapeMountPath(R"(/my\040disk\011a\054b\134040\040)"), "/my disk\ta,b\\040 ");
  for (const char* plain : {"", R"(/a\b\08x\777)", R"(/a\04)", R"(\)"})
    EXPECT_EQ(UnescapeMountPath(plain), plain);
}

}  // namespace
}  // namespace base
