// bundle take | check | extract: the control-plane files that are not in etcd.
#include "ops/bundle.h"

#include <fmt/format.h>

#include "commands.h"
#include "ops/backup.h"
#include "ops/host.h"
#include "restore/host_bundles.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kExtractFlags[] = {
    {.name = "into", .help = "the directory to extract into; / restores the files in place"},
    {.name = "overwrite", .type = FlagType::kBool, .help = "replace files that differ"},
    {.name = "keep-existing", .type = FlagType::kBool, .help = "write only files that are missing"},
    {.name = "hold-manifests",
     .help = "put the control plane's static pod manifests into this directory instead"},
    {.name = "point", .help = "the name of a bundle (default: this host's newest)"},
    kTrustAnySigner,
};

std::string FindingsTable(const bundle::Report& report) {
  std::vector<std::vector<std::string>> rows;
  rows.reserve(report.findings.size());
  for (const bundle::Finding& f : report.findings)
    rows.push_back({ops::LevelName(f.level), f.subject, f.text});
  return Table(rows);
}

std::string ExtractedText(const ops::ExtractBundleResult& result) {
  std::string out =
      fmt::format("bundle     {} ({}, taken {})\nwritten    {}, {} unchanged\n", result.object.name,
                  restore::OriginOf(result.object), TimeText(result.object.last_seen.to),
                  Counted(result.files.written.size(), "file"), result.files.unchanged.size());
  for (const std::string& path : result.files.kept) {
    out += fmt::format("kept       {} differs from the bundle's\n", text::Escape(path));
  }
  return out;
}

int RunTake(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::TakeBundle(session.context());
  if (!result.ok()) return Fail(result.status());
  const agent::BundleResult& taken = result->taken;
  Print(session, ops::ToJson(*result), [&] {
    return FindingsTable(taken.report) + fmt::format("bundle     {}  {} entries, {}\n",
                                                     taken.object.name, taken.taken.entries,
                                                     SizeText(taken.taken.bytes));
  });
  return Fail(result->outcome);
}

int RunCheck(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::CheckBundle(session.context());
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(result->report), [&] { return FindingsTable(result->report); });
  return Fail(result->outcome);
}

int RunExtract(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  if (flags.String("into").empty()) return Fail(kUsage, "bundle extract: give --into DIR");
  if (flags.Bool("overwrite") && flags.Bool("keep-existing")) {
    return Fail(kUsage, "give --overwrite or --keep-existing, not both");
  }
  const auto result = ops::ExtractBundle(
      session.context(),
      {.name = flags.String("point"),
       .options = {.into = ops::AbsolutePath(flags.String("into")),
                   .overwrite = flags.Bool("overwrite"),
                   .keep_existing = flags.Bool("keep-existing"),
                   .hold_manifests = ops::AbsolutePath(flags.String("hold-manifests"))}});
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result), [&] { return ExtractedText(*result); });
}

}  // namespace

Command BundleCommand() {
  return {.name = "bundle",
          .usage = "<command>",
          .summary = "Back up, check and restore the control-plane files that are not in etcd",
          .commands = {{.name = "take",
                        .usage = "[cluster]",
                        .summary = "Back up the control-plane files now",
                        .run = RunTake},
                       {.name = "check",
                        .usage = "[cluster]",
                        .summary = "Check the control-plane files on this host",
                        .run = RunCheck},
                       {.name = "extract",
                        .usage = "[cluster] --into DIR",
                        .summary = "Restore the files of a bundle, with owners and modes",
                        .flags = kExtractFlags,
                        .run = RunExtract}},
          .run = RunGroup};
}

}  // namespace keeper
