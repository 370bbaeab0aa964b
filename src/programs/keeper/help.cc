#include "help.h"

#include <fmt/format.h>

#include <deque>
#include <string>
#include <string_view>

namespace keeper {
namespace {

// A command shows those that begin with its name. test_doc_commands.py runs them.
constexpr std::string_view kExamples[] = {
    "status",
    "status --check",
    "report",
    "report --since 90d --html report.html",
    "changes --since 30m",
    "changes --deleted -n shop",
    "undelete namespace/shop --kubeconfig admin.conf",
    "undelete namespace/shop --kubeconfig admin.conf --yes",
    "backup",
    "ui",
    "ui --kit recovery-kit",
    "recover",
    "recover --to 02:14",
    "recover --kit recovery-kit --host node1=root@10.0.0.21",
    "restore --to 02:14 --data-dir restored",
    "restore --kit recovery-kit --snapshot-file snapshot.db",
    "windows",
    "plan --to 02:14 --out plan.json",
    "apply --plan plan.json --name node1",
    "protect --host node1 --store s3://backups/prod --name prod",
    "protect --host node1 --store s3://backups/search --name search --kit recovery-kit",
    "init --endpoints 127.0.0.1:2379 --store /mnt/backups",
    "init --store s3://backups/prod --static-pod",
    "switch prod --kit recovery-kit --to engram",
    "switch prod --kit recovery-kit --to 0.4.1 --from downloads",
    "switch prod --kit recovery-kit --to etcd",
    "chart secret --kit recovery-kit --name shop --store s3://backups/shop",
    "chart backups",
    "run",
    "check",
    "import old-snapshot.db",
    "keys rotate --kit recovery-kit --keeper keeper.yaml --yes",
    "keys upgrade --kit recovery-kit --keeper keeper.yaml --yes",
    "store move /mnt/new --kit recovery-kit --keeper keeper.yaml --yes",
    "keys generate --identity new-identity",
    "keys list",
    "keys rewrap --yes",
    "history deployment/web -n shop --diff",
    "get deployment/web -n shop --at 02:14",
    "diff 02:00 02:14 deployments -n shop",
    "export -n shop --at 02:14",
    "sandbox --at 02:14",
    "verify --all --deep",
    "drill run",
    "drill run --to random",
    "drill history",
    "repair",
    "copy",
    "list",
    "describe 48211",
    "keep 48211",
    "annotate 48211 'before the upgrade'",
    "accept",
    "retire",
    "prune",
    "prune --yes",
    "audit",
    "bundle take",
    "bundle check",
    "bundle extract --into bundle",
    "version",
    "options",
    "help restore",
};

void AddExamplesBelow(Command* parent, const std::string& prefix) {
  static std::deque<std::string> texts;  // a Command only refers to its text
  for (Command& command : parent->commands) {
    const std::string path = fmt::format("{}{} ", prefix, command.name);
    std::string& details = texts.emplace_back(fmt::format(
        "{}\n\nExamples:", command.details.empty() ? command.summary : command.details));
    for (const std::string_view example : kExamples) {
      if (!fmt::format("{} ", example).starts_with(path)) continue;
      details += fmt::format("\n  engram-keeper {}", example);
    }
    command.details = details;
    AddExamplesBelow(&command, path);
  }
}

}  // namespace

void AddExamples(Command* root) { AddExamplesBelow(root, ""); }

}  // namespace keeper
