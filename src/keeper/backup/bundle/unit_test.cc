#include "bundle/unit.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

namespace bundle {
namespace {

TEST(PodOfUnit, ReadsValuesAsSystemdDoes) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"ETCD_NAME=a \t\n", "a"},
      {"  ETCD_NAME = a b\r\n", "a b"},
      {"ETCD_NAME=a\nETCD_NAME=b", "b"},
      {"ETCD_NAME=a\n#ETCD_NAME=b\n ;ETCD_NAME=c\nETCD_NAME\n=d", "a"},
      {"ETCD_NAME=a # b", "a # b"},
      {"ETCD_NAME=a,\\\nb\n", "a,b"},
      {"ETCD_NAME=a\\ \n", "a "},
      {"ETCD_NAME=\"a \" \n", "a "},
      {"ETCD_NAME=\"a\\\"\\b\\\nc\"", "a\"\\bc"},
      {"ETCD_NAME='a\\\nb'", "a\\\nb"},
      {"ETCD_NAME=a\"b\"", "a\"b\""},
      {"OTHER='\nETCD_NAME=a\n'", ""},
      {"ETCD_NAME=\nb", ""}};
  for (const auto& [text, value] : cases) EXPECT_EQ(PodOfUnit(text).Flag("name"), value) << text;
}

}  // namespace
}  // namespace bundle
