#include "switchover/target.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "provision/daemon_files.h"
#include "provision/supply.h"
#include "switchover/facts.h"

namespace switchover {
namespace {

using engine::Node;
using engine::Service;

constexpr char kLocalRegistry[] = "localhost/";

template <typename... Args>
absl::Status Misfit(fmt::format_string<Args...> format, Args&&... args) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, format, std::forward<Args>(args)...);
}

bool IsPod(const Node& node) { return node.setup.service == Service::kStaticPod; }

std::string ManifestOf(const Node& node) {
  return engine::ContentOf(node.host.files, node.setup.Definition());
}

// That of a member that runs etcd goes before a note in an Engram member's manifest.
std::string EtcdImageOf(const engine::Survey& survey) {
  std::string noted;
  for (const Node& node : survey.nodes) {
    if (!IsPod(node)) continue;
    const Pod pod = ParsePod(ManifestOf(node)).value_or(Pod());
    if (pod.etcd_image == pod.image && !MovingFrom(node)) return pod.image;
    if (noted.empty()) noted = pod.etcd_image;
  }
  return noted;
}

// Engram's images in the manifests, the keepers' first: they have the server too.
std::vector<ImageName> EngramImagesOf(const engine::Survey& survey) {
  std::vector<ImageName> images;
  for (const bool of_keepers : {true, false}) {
    for (const Node& node : survey.nodes) {
      const std::optional<ImageName> name =
          ParseImageName(of_keepers ? provision::KeeperImage(node) : ServerFlagsOf(node).image);
      if (name && !name->server.engram.empty()) images.push_back(*name);
    }
  }
  return images;
}

std::string NewestReleaseOf(const engine::Survey& survey, const Seen& seen) {
  std::vector<std::string> releases = {""};
  for (const ImageName& image : EngramImagesOf(survey)) releases.push_back(image.server.engram);
  for (const Node& node : survey.nodes) releases.push_back(provision::ProgramsVersion(node));
  for (const auto& [name, server] : seen.servers) releases.push_back(server.engram);
  return *std::ranges::max_element(releases, {}, VersionOf);
}

// Without an archive or --image: the image of that release which a pod has, else its neighbour in
// the same repository.
std::optional<provision::Image> UsualImage(const engine::Survey& survey,
                                           const std::string& release) {
  const std::vector<ImageName> known = EngramImagesOf(survey);
  // A member stays on the image that it has, which may be the one without the keeper.
  for (auto image = known.rbegin(); image != known.rend(); ++image) {
    if (image->server.engram == release) return provision::Image{.name = image->Text()};
  }
  if (known.empty()) return std::nullopt;
  return provision::Image{.name = fmt::format("{}/etcd:{}-engram.{}", known.front().repository,
                                              known.front().server.etcd, release)};
}

absl::StatusOr<ImageName> NameOfImage(const provision::Image& image, bool to_etcd) {
  const std::optional<ImageName> name = ParseImageName(image.name);
  if (!name || (!to_etcd && name->server.engram.empty())) {
    return Misfit("the image {} is not named REPOSITORY/etcd:{}: kubeadm reads the version there",
                  image.name, to_etcd ? "3.6.5-0" : "3.7.3-engram.RELEASE");
  }
  if (to_etcd && !name->server.engram.empty())
    return Misfit("the image {} is Engram's: give one of etcd, or --to engram", image.name);
  return *name;
}

absl::Status ChooseEtcd(const Request& request, const engine::Survey& survey, Target* target) {
  if (std::ranges::none_of(survey.nodes, IsPod)) {
    // ChangeOfUnit names a host that has none.
    target->server = InstalledEtcd(survey.nodes.front()).value_or(Program()).server;
    return absl::OkStatus();
  }
  if (!request.release.image && target->etcd_image.empty()) {
    return Misfit(
        "no manifest says which image of etcd the cluster had: add --image with the one that "
        "`kubeadm config images list` names on a node");
  }
  target->image = request.release.image.value_or(provision::Image{.name = target->etcd_image});
  ASSIGN_OR_RETURN(const ImageName name, NameOfImage(*target->image, /*to_etcd=*/true));
  target->server = name.server;
  return absl::OkStatus();
}

absl::Status ChooseEngram(const Request& request, const engine::Survey& survey, const Seen& seen,
                          Target* target) {
  const provision::Release& files = request.release;
  const std::string release = files.version.empty() ? NewestReleaseOf(survey, seen) : files.version;
  const auto has_pod = [](const Node& node) {
    return IsPod(node) || node.setup.keeper == Service::kStaticPod;
  };
  target->server = {.engram = release, .etcd = kEngramSeries.SeriesText() + ".0"};
  if (std::ranges::any_of(survey.nodes, has_pod))
    target->image = files.image ? files.image : UsualImage(survey, release);
  if (release.empty() || (!target->image && std::ranges::any_of(survey.nodes, IsPod))) {
    return Misfit("{} has no image archive of Engram: give its folder with --from, or --image",
                  files.folder);
  }
  if (target->image) {
    ASSIGN_OR_RETURN(const ImageName name, NameOfImage(*target->image, /*to_etcd=*/false));
    if (name.server.engram != release)
      return Misfit("the image {} is not of release {}", name.Text(), release);
    target->server = name.server;
  }
  for (const auto& [name, server] : seen.servers) {
    if (request.names_release || VersionOf(server.engram) <= VersionOf(release)) continue;
    return Misfit("{} runs {}, which is newer than {}: to go back to that, give --to {}", name,
                  server.Text(), release, release);
  }
  return absl::OkStatus();
}

absl::StatusOr<Change> ChangeOfPod(const Node& node, const Request& request, const Target& target) {
  const provision::Image& image = *target.image;
  const std::string manifest = ManifestOf(node), path = node.setup.Definition();
  ASSIGN_OR_RETURN(const Pod before, ParsePod(manifest));
  ASSIGN_OR_RETURN(const ImageName name, NameOfImage(image, request.to_etcd));
  ASSIGN_OR_RETURN(MovedPod moved, MovePod(manifest, name));
  const bool has_image = provision::HasImage(node, image);
  if (!has_image && before.image == image.name && !MovingFrom(node) &&
      provision::HasImage(node, {.name = image.name})) {
    return Misfit(
        "its member runs another build under the name {}, and could not be put back: "
        "give the new build a version of its own",
        image.name);
  }
  const bool is_local = image.name.starts_with(kLocalRegistry);
  if (!has_image && is_local && image.path.empty()) {
    return Misfit("it lacks the image {}, which is in no registry: give {}", image.name,
                  request.to_etcd ? "another with --image"
                                  : "the folder of its archive with --from, or --image");
  }
  if (before.always_pulls && is_local)
    return Misfit("{} has imagePullPolicy Always: give a registry's image with --image", path);

  Change change{.node = &node, .pod = moved.pod};
  if (moved.pod.text == manifest) return change;
  change.definition = moved.pod.text;
  if (!moved.dropped.empty())
    change.warnings.push_back(fmt::format("etcd runs without {}", fmt::join(moved.dropped, ", ")));
  if (!request.to_etcd && moved.pod.record.empty()) {
    change.warnings.push_back(fmt::format(
        "its member has no cluster record: add --{} with a file that it can write", kRecordFlag));
  }
  if (manifest.starts_with('#') || manifest.find(" # ") != std::string::npos ||
      manifest.find("\n#") != std::string::npos) {
    change.warnings.push_back(
        fmt::format("{} loses its comments; the old file stays beside it, hidden", path));
  }
  return change;
}

absl::Status ChooseProgram(const Request& request, const Target& target, Change* change) {
  const Node& node = *change->node;
  const std::string& release = target.server.engram;
  const Program installed = *UnitProgram(node);
  change->program = installed.path;
  if (installed.server.engram == release) return absl::OkStatus();
  if (!UnitRunsLink(node)) {
    return Misfit(
        "its {} is release {}: install the packages of {} there first, which does not "
        "restart the member",
        installed.path, installed.server.engram, release);
  }
  change->relinks = true;
  const absl::StatusOr<provision::Tarball> tarball = provision::TarballFor(request.release, node);
  // Its keeper would go back with the tarball, and need not read what the newer one has stored.
  const bool goes_back = VersionOf(release) < VersionOf(provision::ProgramsVersion(node));
  if (tarball.ok() && !goes_back) {
    change->needs_tarball = true;
    change->program = provision::ProgramsFolder(*tarball) + "/bin/engram";
  } else if (const std::optional<Program> unpacked = UnpackedServer(node, release)) {
    change->program = unpacked->path;
  } else if (goes_back) {
    return Misfit("unpack release {0} there in /opt/engram-{0} first", release);
  } else {
    return Misfit("it needs engram-{}-linux-{}.tar.gz: give its folder with --from", release,
                  node.host.architecture);
  }
  return absl::OkStatus();
}

absl::StatusOr<Change> ChangeOfUnit(const Node& node, const Request& request,
                                    const Target& target) {
  Change change{.node = &node};
  std::string drop_in;
  if (request.to_etcd) {
    const std::optional<Program> etcd = InstalledEtcd(node);
    if (!etcd) return Misfit("it has no etcd: install 3.6 or 3.7 there as /usr/local/bin/etcd");
    if (!etcd->server.IsLike(target.server)) {
      return Misfit("its {} is {}: install {}, which the others get", etcd->path,
                    etcd->server.Text(), target.server.Text());
    }
    change.program = etcd->path;
    drop_in = fmt::format(
        "# Written by `engram-keeper switch`.\n[Service]\nExecStart=\nExecStart={}\n", etcd->path);
  } else {
    RETURN_IF_ERROR(ChooseProgram(request, target, &change));
  }
  if (drop_in != engine::ContentOf(node.host.files, kEtcdDropIn)) change.definition = drop_in;
  return change;
}

}  // namespace

std::string WhyOnlyByHand(const Node& node) {
  const auto of_node = [&](std::string_view why) { return fmt::format("{}: {}", node.name, why); };
  if (node.setup.service == Service::kUnknown)
    return of_node("its member is neither a static pod nor under Engram's unit");
  if (!node.host.mismatch.empty()) return of_node(node.host.mismatch);
  if (!IsPod(node)) return UnitProgram(node) ? "" : of_node("its unit does not start `engram`");
  if (const absl::Status read = ParsePod(ManifestOf(node)).status(); !read.ok())
    return of_node(fmt::format("{}: {}", node.setup.Definition(), base::Message(read)));
  if (!node.host.facts.contains("containerd"))
    return of_node("it has no `ctr` that reaches containerd, so no image can be tried there");
  return "";
}

absl::StatusOr<Target> ChooseTarget(const Request& request, const engine::Survey& survey,
                                    const Seen& seen) {
  Target target{.etcd_image = EtcdImageOf(survey)};
  RETURN_IF_ERROR(request.to_etcd ? ChooseEtcd(request, survey, &target)
                                  : ChooseEngram(request, survey, seen, &target));
  for (const Node& node : survey.nodes) {
    absl::StatusOr<Change> change =
        IsPod(node) ? ChangeOfPod(node, request, target) : ChangeOfUnit(node, request, target);
    RETURN_IF_ERROR(base::Annotate(change.status(), node.name));
    target.changes.push_back(*std::move(change));
  }
  return target;
}

}  // namespace switchover
