#include "switchover/fitness.h"

#include <fmt/format.h>

#include <set>
#include <string>

#include "base/status.h"
#include "bundle/check.h"
#include "switchover/facts.h"

namespace switchover {
namespace {

constexpr char kTlsFlags[][24] = {"cert-file",      "key-file",      "trusted-ca-file",
                                  "peer-cert-file", "peer-key-file", "peer-trusted-ca-file"};

absl::Status CheckTlsFiles(const engine::Node& node, base::Duration now) {
  const bundle::StaticPod server = ServerFlagsOf(node);
  engine::FileSet named;
  for (const char* flag : kTlsFlags) {
    const std::string path = server.HostPath(server.Flag(flag));
    if (!path.starts_with('/')) continue;
    named[path].content = engine::ContentOf(node.host.files, path);
    if (!named[path].content.empty()) continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{} (--{}) is missing, so its member would not start again", path,
                            flag);
  }
  ASSIGN_OR_RETURN(const std::string tar, engine::TarOf(named));
  ASSIGN_OR_RETURN(const bundle::Report report, bundle::Check(tar, {.now = now}));
  for (const bundle::Finding& finding : report.findings) {
    if (finding.level != bundle::Finding::Level::kFailed || !named.contains("/" + finding.subject))
      continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "its member would not start again: /{}: {}", finding.subject,
                            finding.text);
  }
  return absl::OkStatus();
}

absl::Status CheckOneMember(const engine::Node& node, const Seen& seen) {
  const auto unfit = [](std::string_view why) {
    return absl::FailedPreconditionError(std::string(why));
  };
  const engine::Host& host = node.host;
  if (node.member.peer_urls.empty()) return unfit("it has no member of this cluster: check --host");
  if (node.member.learner) return unfit("its member is a learner: promote or remove it first");
  RETURN_IF_ERROR(CheckTlsFiles(node, seen.now));
  if (node.setup.forces_new_cluster)
    return unfit("a restart would drop the other members: remove its --force-new-cluster");
  if (!node.setup.manifest_copies.empty()) {
    return unfit(fmt::format("the kubelet may start {} in place of the manifest: move it elsewhere",
                             *node.setup.manifest_copies.begin()));
  }
  if (host.data_deleted || !host.has_data)
    return unfit("its member's data directory is gone: run `engram-keeper recover`");
  if (!host.supervised && node.setup.service == engine::Service::kStaticPod)
    return unfit("its kubelet does not run: start it");
  if (MovingFrom(node)) return absl::OkStatus();

  if (!host.shut_out.empty()) return unfit("its member cannot be asked: " + host.shut_out);
  if (!host.response || !host.response->quorum) {
    return unfit(fmt::format("its member {}, and a switch needs all: run `engram-keeper recover`",
                             host.response ? "has no quorum" : "does not respond"));
  }
  if (!host.supervised)
    return unfit("its member was not started by its unit: restart it with that");
  if (!host.response->alarm.empty()) {
    return unfit(fmt::format("the cluster has a {} alarm: `engram-keeper recover` says what to do",
                             host.response->alarm));
  }
  const auto fault = seen.faults.find(node.name);
  if (fault == seen.faults.end()) return absl::OkStatus();
  return unfit(fmt::format("{}: fix that first", base::Message(fault->second)));
}

}  // namespace

absl::Status CheckMembers(const engine::Survey& survey, const Seen& seen) {
  for (const engine::Node& node : survey.nodes)
    RETURN_IF_ERROR(base::Annotate(CheckOneMember(node, seen), node.name));
  return absl::OkStatus();
}

absl::Status CheckVersions(const engine::Survey& survey, const Server& target) {
  const auto fits = [](const std::string& version) {
    return VersionOf(version) >= kOldestVersion && VersionOf(version).Series() <= kEngramSeries;
  };
  for (const engine::Node& node : survey.nodes) {
    if (!node.host.response || fits(node.host.response->version)) continue;
    const std::string& version = node.host.response->version;
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument, "{}: its member is etcd {}: {}", node.name, version,
        VersionOf(version) < kOldestVersion
            ? "upgrade the cluster to 3.6.5 or later first, which kubeadm 1.34 installs"
            : "this release knows etcd up to 3.7");
  }
  if (fits(target.etcd)) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "the target is etcd {}: take one from 3.6.5 to 3.7", target.etcd);
}

}  // namespace switchover
