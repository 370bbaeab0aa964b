// Arbitrary bytes as a kubeconfig, as the output of an exec plugin, as a label selector, and as the
// objects of a namespace, one a line, for which a plan is made.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/check.h"
#include "text/escape.h"
#include "undelete/catch_up.h"
#include "undelete/describe.h"
#include "undelete/exec_plugin.h"
#include "undelete/kubeconfig.h"
#include "undelete/plan.h"
#include "undelete/relocate.h"
#include "undelete/revert.h"
#include "undelete/surplus.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string_view input(reinterpret_cast<const char*>(data), size);
  const auto config = undelete::ParseKubeconfig(
      {.text = input}, [](const std::string& path) -> absl::StatusOr<std::string> { return path; });
  if (config.ok()) CHECK(config->credentials.authorization.find('\n') == std::string::npos);
  undelete::ParseExecCredential(input).IgnoreError();
  undelete::Selection selection{.selector =
                                    kube::Selector::Parse(input).value_or(kube::Selector())};

  // Each line is an etcd key, a blank and a value.
  undelete::Versions versions;
  while (!input.empty()) {
    const std::string_view line = input.substr(0, input.find('\n'));
    input.remove_prefix(std::min(line.size() + 1, input.size()));
    const auto key = kube::ParseKey(line.substr(0, line.find(' ')));
    if (!key.has_value()) continue;
    versions[*key].value = line.substr(line.find(' ') + 1);
    if (selection.roots.empty()) selection.roots.push_back(*key);
  }
  const undelete::Reader read = [](const kube::ObjectKey&, const undelete::Version& version,
                                   const kube::DecodeOptions& options) {
    return kube::Decode(version.value, options);
  };
  selection.revert = size % 2 == 0;
  undelete::Plan plan = undelete::MakePlan(versions, selection, read);
  undelete::Histories later;
  for (const auto& [key, version] : versions) later[key] = {{version.value, 1}, {.removed = 2}};
  undelete::CatchUp(later, read, &plan);
  undelete::AddSurplus({{}, versions, selection.roots}, selection, read, &plan);
  for (const undelete::Step& step : plan.steps)
    undelete::RevertedObject(step.key, step.object, step.original);
  undelete::MoveIntoNamespace("copy", &plan).IgnoreError();
  const std::string shown = undelete::Describe(undelete::Preview(plan), {});
  CHECK(text::EscapeLines(shown) == shown);
  return 0;
}
