#include "provision/supply.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <vector>

#include "base/status.h"
#include "engine/remote.h"
#include "provision/images_function.h"

namespace provision {
namespace {

using engine::Quote;

constexpr char kIncomingFolder[] = "/var/lib/engram-recovery/incoming";
constexpr uint64_t kImageGrowth = 5;  // containerd keeps the layers, and unpacks them
constexpr size_t kFolderChecksumDigits = 8;

constexpr char kImportImage[] = R"sh(trap 'rm -f "$archive"' EXIT
images import "$archive" >/dev/null
images ls -q | grep -qxF "$image" || fail "containerd has no image $image after the import"
)sh";

// crictl knows the mirrors and credentials that the kubelet's runtime has.
constexpr char kPullImage[] = R"sh(if command -v crictl >/dev/null; then
  cri() { crictl ${runtime:+--runtime-endpoint "unix://$runtime"} "$@"; }
  why=$({ cri inspecti -q "$image" || cri pull "$image"; } 2>&1 >/dev/null) && exit 0
else
  why=$(images pull "$image" 2>&1 >/dev/null) && exit 0
fi
fail "cannot pull $image: check its name, or pull it there yourself ($(printf '%s\n' "$why" | tail -n 1))"
)sh";

// `engram-keeper` is linked last, since a job takes that link for the sign that all is in place.
constexpr char kUnpackPrograms[] = R"sh(trap 'rm -rf "$archive" "$folder.new"' EXIT
point() { ln -sfn "$2" "${1%/*}/.engram.new"; mv -fT "${1%/*}/.engram.new" "$1"; }
if [ ! -d "$folder" ]; then
  rm -rf "$folder.new"
  mkdir -p "$folder.new"
  why=$(tar -xzf "$archive" -C "$folder.new" --strip-components=1 --no-same-owner 2>&1) || fail "cannot unpack in /opt: $(printf '%s\n' "$why" | head -n 1)"
  why=$("$folder.new/bin/engram-keeper" version 2>&1) || fail "the programs do not run in /opt: $why"
  sync -f "$folder.new"
  mv -T "$folder.new" "$folder"
fi
mkdir -p /usr/local/bin
if [ -n "$mark" ]; then : >"$mark"; fi
earlier=$(readlink -f /opt/engram)
if [ -d /opt/engram ] && [ ! -L /opt/engram ]; then
  earlier=/opt/engram-before-${folder#/opt/engram-}
  [ -d "$earlier" ] || { cp -al /opt/engram "$folder.new"; mv -T "$folder.new" "$earlier"; }
fi
if [ -L /usr/local/bin/engram ] && [ /usr/local/bin/engram -ef /opt/engram/bin/engram ]; then point /usr/local/bin/engram "$earlier/bin/engram"; fi
[ -L /opt/engram ] || [ ! -e /opt/engram ] || mv -T /opt/engram "$folder.new"
point /opt/engram "$folder"
command -v engram >/dev/null || point /usr/local/bin/engram "$folder/bin/engram"
for program in engramctl engramutl engram-keeper; do point "/usr/local/bin/$program" "/opt/engram/bin/$program"; done
sync /opt /usr/local/bin
)sh";

// The tarball and `cmake --install` have the unit beside the programs.
constexpr char kInstallUnit[] = R"sh(program=$(readlink -f "$(command -v engram-keeper)")
unit=${program%/bin/*}/lib/systemd/system/engram-keeper.service
[ -e "$unit" ] || fail "it has no unit engram-keeper.service, and $unit is missing: install the package or the tarball"
id engram-keeper >/dev/null 2>&1 || useradd --system --user-group --shell /usr/sbin/nologin engram-keeper
install -D -m 644 "$unit" /etc/systemd/system/.engram-keeper.service
mv /etc/systemd/system/.engram-keeper.service /etc/systemd/system/engram-keeper.service
)sh";

absl::Status NodeLacks(const engine::Node& node, std::string_view what) {
  return absl::FailedPreconditionError(fmt::format("{}: {}", node.name, what));
}

std::string IncomingPath(const std::string& path) {
  return base::JoinPath(kIncomingFolder, base::BaseName(path));
}

absl::Status AddImageTasks(const Image& image, const engine::Node& node, engine::Step* step,
                           engine::Plan* plan) {
  const bool has_containerd = node.host.facts.contains("containerd");
  const std::string head = fmt::format("image={}\n{}", Quote(image.name), kImagesFunction);
  if (image.path.empty()) {
    if (!has_containerd && !node.host.facts.contains("crictl"))
      return NodeLacks(node, "it needs crictl, or ctr and a running containerd, to pull an image");
    step->tasks.push_back(
        {node.name, node.destination, engine::Script{head + kPullImage}, "has the image"});
    return absl::OkStatus();
  }
  if (!image.architectures.contains(node.host.architecture)) {
    return NodeLacks(
        node,
        fmt::format("its processor is {}, and {} is for {}: use that of {}", node.host.architecture,
                    image.path, fmt::join(image.architectures, " and "), node.host.architecture));
  }
  if (!has_containerd) {
    return NodeLacks(node,
                     "ctr is missing or reaches no containerd, so no image can be imported: start "
                     "containerd, or push the image to a registry and give --image");
  }
  const std::string to = IncomingPath(image.path);
  step->tasks.push_back({node.name, node.destination, engine::Send{.from = image.path, .to = to}});
  step->tasks.push_back(
      {node.name, node.destination,
       engine::Script{fmt::format("archive={}\n{}{}", Quote(to), head, kImportImage)},
       "has the image"});
  plan->room.push_back({node.destination, "/var/lib/containerd", kImageGrowth * image.bytes});
  return absl::OkStatus();
}

}  // namespace

std::string ProgramsFolder(const Tarball& tarball) {
  return fmt::format("/opt/engram-{}-{}", tarball.version,
                     tarball.sha256.substr(0, kFolderChecksumDigits));
}

absl::StatusOr<Tarball> TarballFor(const Release& release, const engine::Node& node) {
  const std::string& processor = node.host.architecture;
  const auto found = std::ranges::find(release.tarballs, processor, &Tarball::architecture);
  if (found != release.tarballs.end()) return *found;
  return NodeLacks(
      node, fmt::format("{}it needs engram-{}-linux-{}.tar.gz, which is not in {}: put it there, "
                        "or give its folder with --from",
                        release.tarballs.empty() ? "" : "its processor is " + processor + ", so ",
                        release.version.empty() ? "VERSION" : release.version, processor,
                        release.folder));
}

bool HasPrograms(const engine::Node& node, const Tarball& tarball) {
  return FactOf(node, "programs_folder") == ProgramsFolder(tarball);
}

bool HasImage(const engine::Node& node, const Image& image) {
  const auto [first, end] = node.host.facts.equal_range("image");
  return std::any_of(first, end, [&](const auto& listed) {
    return listed.second.starts_with(image.name + " " + image.digest);
  });
}

absl::Status BringImage(const Image& image, std::span<const engine::Node> nodes,
                        engine::Plan* plan) {
  engine::Step step;
  std::vector<std::string> names;
  for (const engine::Node& node : nodes) {
    if (HasImage(node, image)) continue;
    RETURN_IF_ERROR(AddImageTasks(image, node, &step, plan));
    names.push_back(node.name);
  }
  if (names.empty()) return absl::OkStatus();
  step.title = image.path.empty() ? fmt::format("Pull {} on {}", image.name, fmt::join(names, ", "))
                                  : fmt::format("Copy {} to {}, and import it",
                                                base::BaseName(image.path), fmt::join(names, ", "));
  plan->steps.push_back(std::move(step));
  return absl::OkStatus();
}

absl::Status BringPrograms(const Release& release, std::span<const engine::Node> nodes,
                           engine::Plan* plan) {
  engine::Step step;
  std::vector<std::string> names;
  std::set<std::string> files;
  for (const engine::Node& node : nodes) {
    ASSIGN_OR_RETURN(const Tarball tarball, TarballFor(release, node));
    if (HasPrograms(node, tarball)) continue;
    if (!node.host.facts.contains("unpacks"))
      return NodeLacks(node, "it needs tar and gzip to unpack the programs: install them");
    if (HasPackage(node)) {
      plan->warnings.push_back(
          fmt::format("{}: the programs in /usr/local/bin will hide those of its package, release "
                      "{}; remove or upgrade that package",
                      node.name, ProgramsVersion(node)));
    }
    const std::string to = IncomingPath(tarball.path);
    step.tasks.push_back(
        {node.name, node.destination, engine::Send{.from = tarball.path, .to = to}});
    step.tasks.push_back(
        {node.name, node.destination,
         engine::Script{fmt::format(
             "archive={} folder={} mark={}\n{}", Quote(to), Quote(ProgramsFolder(tarball)),
             node.setup.keeper == engine::Service::kUnit ? kRestartMark : "", kUnpackPrograms)},
         "has the programs"});
    plan->room.push_back({node.destination, "/opt", tarball.bytes});
    names.push_back(node.name);
    files.insert(base::BaseName(tarball.path));
  }
  if (names.empty()) return absl::OkStatus();
  step.title = fmt::format("Copy {} to {}, and unpack it in /opt/engram", fmt::join(files, " or "),
                           fmt::join(names, ", "));
  plan->steps.push_back(std::move(step));
  return absl::OkStatus();
}

engine::Script InstallKeeperUnit() { return {HostFunctions() + kInstallUnit}; }

}  // namespace provision
