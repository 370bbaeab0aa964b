#include "engine/splice.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "engine/edit.h"

namespace engine {
namespace {

constexpr char kOwnText[] = R"(# Ask the platform team before a change.
state_dir: '/var/lib/keeper'
encryption:
  recipients:  # ours, and the kit's
    - "old"
    # The auditor.
    - auditor  # until May
  identity_file: /etc/identity

trusted_signers: [a, "b # c"]  # of the old nodes
stores:
  - type: file  # on the filer
    # It is mounted late.
    path: /mnt/old
    name: store
  - {name: second, type: file, path: /mnt/second}
# The end.
)";

TEST(Splice, AnUnchangedDocumentKeepsItsText) {
  EXPECT_EQ(SplicedYaml(*ParseDocument(kOwnText), kOwnText), kOwnText);
}

TEST(Splice, OnlyTheLinesOfChangedValuesChange) {
  nlohmann::json document = *ParseDocument(kOwnText);
  document["encryption"]["recipients"] = {"new", "kit", "auditor"};
  document["trusted_signers"] = {"a"};
  document["kit_signer"] = "key";
  document["stores"][0] = {{"name", "store"}, {"type", "s3"}, {"bucket", "new"}};
  EXPECT_EQ(SplicedYaml(document, kOwnText), R"(# Ask the platform team before a change.
state_dir: '/var/lib/keeper'
encryption:
  recipients:  # ours, and the kit's
    - new
    - kit
    # The auditor.
    - auditor  # until May
  identity_file: /etc/identity

trusted_signers:  # of the old nodes
- a
stores:
  - type: s3  # on the filer
    # It is mounted late.
    name: store
    bucket: new
  - {name: second, type: file, path: /mnt/second}
kit_signer: key
# The end.
)");
}

TEST(Splice, AnItemThatLosesItsFirstKeyKeepsItsDash) {
  const std::string text = "stores:\n- path: /mnt\n  # Its name.\n  name: store\n";
  nlohmann::json document = *ParseDocument(text);
  document["stores"][0].erase("path");
  EXPECT_EQ(SplicedYaml(document, text), "stores:\n  # Its name.\n- name: store\n");
}

TEST(Splice, AChangedAnchorLeavesItsAliasesAndTheComments) {
  const std::string text = "# First.\na: &x 1  # Second.\nb: *x\n";
  nlohmann::json document = *ParseDocument(text);
  document["a"] = 2;
  EXPECT_EQ(SplicedYaml(document, text), "# First.\n# Second.\na: 2\nb: 1\n");
}

}  // namespace
}  // namespace engine
