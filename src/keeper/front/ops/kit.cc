#include "ops/kit.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/status.h"
#include "ops/first_start.h"
#include "ops/host.h"

namespace ops {

absl::StatusOr<config::Kit> ReadKit(base::Files& files, const std::string& path) {
  const auto text = vault::ReadSecret(files, {.file = path});
  if (!text.ok()) return WithExit(kKey, base::Annotate(text.status(), "--kit"));
  auto kit = config::ParseKit(text->view());
  if (!kit.ok()) return WithExit(kKey, base::Annotate(kit.status(), path));
  return kit;
}

absl::StatusOr<std::string> WriteKit(repository::Environment env, const std::string& dir,
                                     const config::Kit& kit) {
  const vault::Secret text = config::KitText(kit);
  RETURN_IF_ERROR(config::ParseKit(text.view()).status());
  std::string path = base::JoinPath(dir, "recovery-kit");
  for (int number = 2; base::Exists(env.files, path); ++number) {
    const auto there = ReadKit(env.files, path);
    if (there.ok() && config::KitText(*there).view() == text.view()) return path;
    path = base::JoinPath(dir, fmt::format("recovery-kit-{}", number));
  }
  RETURN_IF_ERROR(WriteNewFile(env, path, text.view()));
  return path;
}

absl::StatusOr<std::string> RenewKit(const Context& context,
                                     const std::vector<std::string>& new_signers) {
  ASSIGN_OR_RETURN(const auto keys, repository::LoadReaderKeys(context.env, context.config));
  config::Kit kit{.cluster = context.cluster.name, .identities = keys.identities};
  if (context.kit.empty()) {
    for (const std::string& name : context.cluster.stores) {
      kit.stores.push_back(config::PortableLocation(*context.config.FindStore(name)));
    }
  } else {
    // A --store may name a copy, to which the keepers do not write.
    ASSIGN_OR_RETURN(kit, ReadKit(context.env.files, context.kit));
    const std::vector<config::Store>& followed = context.config.stores;
    const bool has_store_flag = std::ranges::count(context.source_flags, "--store") > 0;
    for (size_t i = kit.stores.size(); !has_store_flag && i < followed.size(); ++i)
      kit.stores.push_back(config::PortableLocation(followed[i]));
  }
  kit.signers = new_signers;
  for (const vault::VerifyingKey& key : keys.trusted) {
    if (std::ranges::count(kit.signers, key.ToString()) == 0) kit.signers.push_back(key.ToString());
  }
  const std::string& beside =
      context.kit.empty() ? context.config.encryption.identity_file : context.kit;
  std::error_code error;
  const bool has_folder = std::filesystem::is_regular_file(beside, error) &&
                          !beside.starts_with("/dev/fd/") && beside != "/dev/stdin";
  return WriteKit(context.env, has_folder ? base::DirName(AbsolutePath(beside)) : AbsolutePath("."),
                  kit);
}

}  // namespace ops
