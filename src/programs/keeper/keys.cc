// keys generate | list | rewrap: the age identities that decrypt backups, and the key that signs
// the logs.
#include "ops/keys.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/status.h"
#include "commands.h"
#include "ops/rewrap.h"
#include "rotate.h"

namespace keeper {
namespace {

constexpr FlagSpec kGenerateFlags[] = {
    {.name = "identity", .help = "write a new age identity into this file"},
    {.name = "signing", .help = "write a new signing key into this file"},
};

constexpr FlagSpec kRewrapFlags[] = {
    {.name = "yes", .type = FlagType::kBool, .help = "rewrap; without it, only show the plan"},
    {.name = "identity", .help = "another identity that decrypts the old backups (repeatable)"},
};

int RunGenerate(const Invocation& invocation) {
  const std::vector<std::string> identity_paths = AllValues(invocation, "identity");
  const std::vector<std::string> signing_paths = AllValues(invocation, "signing");
  if (identity_paths.empty() && signing_paths.empty()) {
    return Fail(kUsage, "keys generate: give --identity FILE, --signing FILE or both");
  }
  const Session session;
  for (const std::string& identity_path : identity_paths) {
    const auto recipient = ops::GenerateIdentity(session.env, identity_path);
    if (!recipient.ok()) return Fail(recipient.status());
    Emit(fmt::format("identity   {}\nrecipient  {}\n", identity_path, *recipient));
  }
  for (const std::string& signing_path : signing_paths) {
    const auto signer = ops::GenerateSigningKey(session.env, signing_path);
    if (!signer.ok()) return Fail(signer.status());
    Emit(fmt::format("signing    {}\npublic     {}\n", signing_path, *signer));
  }
  return kOk;
}

std::string KeysTable(const ops::KeysResult& keys) {
  std::vector<std::vector<std::string>> rows;
  for (const std::string& recipient : keys.recipients) {
    const bool here = std::ranges::count(keys.identities, recipient) > 0;
    rows.push_back({"recipient", recipient, here ? "its identity is on this host" : ""});
  }
  for (const std::string& signer : keys.trusted_signers) rows.push_back({"signer", signer, ""});
  return Table(rows);
}

int RunListKeys(const Invocation& invocation) {
  Session session;
  const int opened = Open(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::ListKeys(session.env, session.config);
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result), [&] { return KeysTable(*result); });
}

std::string RewrapPlanText(const ops::RewrapResult& plan,
                           const std::vector<std::string>& recipients) {
  std::vector<std::vector<std::string>> rows = {{"OBJECT", "SIZE", "ENCRYPTED FOR"}};
  for (const ops::RewrapResult::Item& item : plan.objects) {
    rows.push_back({item.name, SizeText(item.stored_bytes),
                    fmt::format("{}", fmt::join(item.recipients, ","))});
  }
  return Table(rows) + fmt::format("{}, {}, would be rewrapped for {}; add --yes to do it\n",
                                   Counted(plan.objects.size(), "object"), SizeText(plan.bytes),
                                   fmt::join(recipients, ", "));
}

std::string RewrappedText(const ops::RewrapResult& done) {
  std::string out;
  for (const repository::BadCopy& bad : done.failed)
    out += fmt::format("FAILED     {}: {}\n", bad.name, base::Message(bad.why));
  return out + fmt::format("rewrapped  {}, {}\n", Counted(done.objects.size(), "object"),
                           SizeText(done.bytes));
}

int RunRewrap(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  for (const std::string& path : AllValues(invocation, "identity"))
    session.config.encryption.more_identity_files.push_back(path);
  const auto result = ops::Rewrap(session.context(), {.execute = session.flags().Bool("yes")});
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] {
    return result->executed ? RewrappedText(*result)
                            : RewrapPlanText(*result, session.config.encryption.recipients);
  });
  return Fail(result->outcome);
}

}  // namespace

Command KeysCommand() {
  return {.name = "keys",
          .usage = "<command>",
          .summary = "Replace, create and list keys",
          .commands = {RotateCommand(),
                       UpgradeCommand(),
                       {.name = "generate",
                        .usage = "[--identity FILE] [--signing FILE]",
                        .summary = "Create an age identity, a signing key or both",
                        .flags = kGenerateFlags,
                        .run = RunGenerate},
                       {.name = "list",
                        .usage = "",
                        .summary = "List the keys of the configuration",
                        .run = RunListKeys},
                       {.name = "rewrap",
                        .usage = "[cluster] [--yes]",
                        .summary = "Let the configured recipients decrypt older backups",
                        .flags = kRewrapFlags,
                        .run = RunRewrap}},
          .run = RunGroup};
}

}  // namespace keeper
