#include "auth/permission_order.h"

#include <gtest/gtest.h>

namespace auth {
namespace {

// The checksum comes from the same loop in Go 1.26, with append and sort.Sort.
TEST(InsertPermission, OrdersEqualKeysAsGoDoes) {
  uint32_t state = 1;
  uint64_t checksum = 0;
  for (uint32_t round = 0; round < 200; ++round) {
    std::vector<Permission> permissions;
    for (char id = 0; id < 56; ++id) {
      state = state * 1664525 + 1013904223;
      const auto key = static_cast<char>((state >> 16) % (1 + round % 20));
      InsertPermission({.key = std::string(1, key), .range_end = std::string(1, id)}, &permissions);
      for (const Permission& p : permissions)
        checksum = checksum * 31 + static_cast<unsigned char>(p.range_end[0]);
    }
  }
  EXPECT_EQ(checksum, 15341029270642749160U);
}

}  // namespace
}  // namespace auth
