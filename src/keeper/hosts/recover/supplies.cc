#include "recover/supplies.h"

#include <fmt/format.h>

#include <map>
#include <optional>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "base/status.h"
#include "bundle/static_pods.h"
#include "engine/steps.h"
#include "provision/daemon_files.h"
#include "provision/supply.h"

namespace recover {
namespace {

constexpr char kServerFact[] =
    R"sh(program=$(systemctl cat engram 2>/dev/null | sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' | tail -n 1)
if command -v "${program:-engram}" >/dev/null; then fact has_server 1; fi
)sh";

// Empty if it is no pod.
std::string ImageOfMember(const Member& member) {
  if (member.setup.service != Service::kStaticPod) return "";
  const std::string path = member.setup.Definition();
  const std::string text =
      ContentOf(member.files, member.files.contains(path) ? path : HeldPath(path));
  for (const bundle::StaticPod& pod :
       bundle::StaticPodsOf(TarOf({{path, {.content = text}}}).value_or(""))
           .value_or(std::vector<bundle::StaticPod>())) {
    if (pod.IsEtcd()) return pod.image;
  }
  return "";
}

std::string TagOfImage(const std::string& name) { return name.substr(name.rfind(':') + 1); }

class SupplyPlanner {
 public:
  SupplyPlanner(const engine::Fleet& fleet, const Supplies& supplies, Plan* plan)
      : fleet_(fleet), supplies_(supplies), plan_(*plan) {}

  absl::Status Run() {
    RETURN_IF_ERROR(ReadFacts());
    std::map<std::string, Lack> lacks;  // by image
    for (size_t i = 0; i < nodes_.size(); ++i) {
      const Member& member = plan_.members[i];
      const bool starts = member.treatment != Treatment::kKeep;
      if (starts && member.setup.service == Service::kUnit &&
          !nodes_[i].host.facts.contains("has_server")) {
        return absl::FailedPreconditionError(
            member.seat.name + ": it lacks the server: install Engram there, with its unit");
      }
      const std::string of_member = starts ? ImageOfMember(member) : "";
      for (const std::string& image : std::set{of_member, provision::KeeperImage(nodes_[i])}) {
        if (image.empty() || provision::HasImage(nodes_[i], {.name = image})) continue;
        lacks[image].nodes.push_back(nodes_[i]);
        lacks[image].of_member |= image == of_member;
      }
    }
    for (const auto& [image, lack] : lacks) RETURN_IF_ERROR(AddImage(image, lack));
    AddPrograms();
    RETURN_IF_ERROR(engine::CheckRoom(fleet_, supply_));
    plan_.warnings.insert(plan_.warnings.end(), supply_.warnings.begin(), supply_.warnings.end());
    auto next = plan_.steps.begin();
    for (engine::Step& step : supply_.steps)
      next =
          plan_.steps.insert(next, Step{.kind = Step::Kind::kSupply, .work = std::move(step)}) + 1;
    return absl::OkStatus();
  }

 private:
  struct Lack {
    std::vector<engine::Node> nodes;
    bool of_member = false;
  };

  absl::Status ReadFacts() {
    for (const Member& member : plan_.members)
      nodes_.push_back({.name = member.seat.name, .destination = member.destination});
    absl::Status first;
    for (const absl::Status& read : InParallel(nodes_.size(), [&](size_t i) {
           engine::Node& node = nodes_[i];
           const absl::Status status = fleet_.ReadFiles(
               node.destination, {.facts = provision::FactsScript() + kServerFact}, &node.host);
           node.host.files = plan_.members[i].files;
           node.setup = plan_.members[i].setup;
           return base::Annotate(status, node.name);
         })) {
      first.Update(read);
    }
    return first;
  }

  // What the operator has for an image of that name. One in a registry needs only the same tag.
  absl::StatusOr<std::optional<provision::Image>> SourceOf(const std::string& name) const {
    constexpr std::string_view kMark = "-engram.";
    const std::string tag = TagOfImage(name);
    const size_t mark = tag.rfind(kMark);
    std::optional<provision::Image> image;
    if (supplies_.image.ends_with(".tar")) {
      ASSIGN_OR_RETURN(image, provision::ReadImage(fleet_.files(), supplies_.image));
      if (image->name == name) return image;
    } else if (!supplies_.image.empty() && TagOfImage(supplies_.image) == tag) {
      return std::optional(provision::Image{.name = supplies_.image});
    }
    if (mark == std::string::npos) return std::optional<provision::Image>();
    ASSIGN_OR_RETURN(const provision::Release release,
                     provision::FindRelease(fleet_.files(), supplies_.from,
                                            tag.substr(mark + kMark.size()), /*image=*/""));
    return release.image && release.image->name == name ? release.image : std::nullopt;
  }

  absl::Status Bring(const std::string& name, const provision::Image& source,
                     std::span<const engine::Node> nodes) {
    RETURN_IF_ERROR(provision::BringImage(source, nodes, &supply_));
    if (source.name == name) return absl::OkStatus();
    // The manifests, and kubeadm's configuration, keep their name.
    engine::Step step{.title = fmt::format("Name that image {}", name)};
    for (const engine::Node& node : nodes) {
      step.tasks.push_back({node.name, node.destination,
                            engine::Script{fmt::format("{}images tag --force {} {} >/dev/null\n",
                                                       provision::HostFunctions(),
                                                       Quote(source.name), Quote(name))}});
    }
    supply_.steps.push_back(std::move(step));
    return absl::OkStatus();
  }

  // The kubelet pulls what is in a registry, with credentials that only it may have.
  absl::Status AddImage(const std::string& name, Lack lack) {
    const bool is_local = name.starts_with("localhost/");
    std::erase_if(lack.nodes, [&](const engine::Node& node) {
      const bool unknown = !node.host.facts.contains("containerd") || name.find('@') != name.npos;
      if (unknown && is_local) {
        supply_.warnings.push_back(
            fmt::format("{}: it needs the image {}, and `ctr` cannot tell whether it has that",
                        node.name, name));
      }
      return unknown;
    });
    if (lack.nodes.empty()) return absl::OkStatus();
    const auto source = SourceOf(name);
    absl::Status brought = source.status();
    if (source.ok() && source->has_value()) {
      brought = Bring(name, **source, lack.nodes);
    } else if (source.ok() && is_local) {
      brought = base::MakeStatus(
          absl::StatusCode::kFailedPrecondition,
          "{}: it lacks the image {}, whose archive is not in {}: give its folder with --from, or "
          "--image with the same tag",
          lack.nodes.front().name, name, supplies_.from);
    }
    if (brought.ok() || (lack.of_member && is_local)) return brought;
    supply_.warnings.push_back(fmt::format(
        "{}{}", base::Message(brought), is_local ? ". Until then its keeper does not start" : ""));
    return absl::OkStatus();
  }

  // A keeper in a pod runs without them, but other jobs need them on its host.
  void AddPrograms() {
    std::vector<engine::Node> lacking;
    bool needed = false;
    for (const engine::Node& node : nodes_) {
      if (node.setup.keeper == Service::kUnknown || !provision::ProgramsVersion(node).empty() ||
          node.host.facts.contains("keeper_current")) {
        continue;
      }
      lacking.push_back(node);
      needed = needed || node.setup.keeper == Service::kUnit;
    }
    absl::Status brought;
    if (!lacking.empty()) {
      const auto release =
          provision::FindRelease(fleet_.files(), supplies_.from, supplies_.version, /*image=*/"");
      brought =
          release.ok() ? provision::BringPrograms(*release, lacking, &supply_) : release.status();
    }
    if (!brought.ok()) {
      supply_.warnings.push_back(
          fmt::format("{}. Until then {}", base::Message(brought),
                      needed ? "its keeper does not start" : "it has no `engram-keeper` command"));
    }

    engine::Step step{.title = "Install engram-keeper.service"};
    for (const engine::Node& node : nodes_) {
      const bool from_tarball = provision::ProgramsVersion(node).empty()
                                    ? brought.ok()
                                    : node.host.facts.contains("programs_folder");
      if (node.setup.keeper == Service::kUnit && !node.host.keeper_installed && from_tarball)
        step.tasks.push_back({node.name, node.destination, provision::InstallKeeperUnit()});
    }
    if (!step.tasks.empty()) supply_.steps.push_back(std::move(step));
  }

  const engine::Fleet& fleet_;
  const Supplies& supplies_;
  Plan& plan_;
  std::vector<engine::Node> nodes_;  // of the plan's members, with their files as they will be
  engine::Plan supply_;
};

}  // namespace

absl::Status PlanSupply(const engine::Fleet& fleet, const Supplies& supplies, Plan* plan) {
  return SupplyPlanner(fleet, supplies, plan).Run();
}

}  // namespace recover
