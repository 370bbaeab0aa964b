#include "bundle/needs.h"

#include <algorithm>
#include <filesystem>
#include <initializer_list>
#include <set>
#include <system_error>
#include <utility>

#include "base/split.h"
#include "base/status.h"
#include "base/urls.h"
#include "bundle/take.h"
#include "bundle/unit.h"

namespace bundle {
namespace {

// How the names of flags end whose value is a file that the program needs in order to start.
constexpr std::string_view kFileFlagEndings[] = {
    "file", "config", "-certificate-authority", "-client-certificate", "-client-key", "-cert-key"};

// The files that a flag names. --tls-sni-cert-key has "cert,key:domain,domain".
std::vector<std::string> FilesNamedBy(std::string_view flag, std::string_view value) {
  const bool names_file = std::any_of(std::begin(kFileFlagEndings), std::end(kFileFlagEndings),
                                      [&](std::string_view end) { return flag.ends_with(end); });
  if (!names_file || flag.ends_with("log-file") || !value.starts_with('/')) return {};
  if (flag != "tls-sni-cert-key") return {std::string(value)};
  const auto files = base::SplitAtCommas(value.substr(0, value.find(':')));
  return {files.begin(), files.end()};
}

// Files that a configuration file names in turn: admission plugins' settings, webhooks' kubeconfigs
// and their certificates.
void FilesNamedIn(const yaml::Value& value, std::vector<std::string>* files) {
  constexpr std::string_view kKeys[] = {"path",
                                        "kubeConfigFile",
                                        "kubeconfig",
                                        "caBundle",
                                        "clientCert",
                                        "clientKey",
                                        "tokenFile",
                                        "client-key",
                                        "certificate-authority",
                                        "client-certificate"};
  for (const std::string_view key : kKeys) {
    if (value.TextOf(key).starts_with('/')) files->emplace_back(value.TextOf(key));
  }
  for (const yaml::Value& item : value.items) FilesNamedIn(item, files);
}

absl::StatusOr<Contents> ContentsAt(const std::vector<std::string>& paths) {
  std::string tar;
  const auto append = [&](std::string_view bytes) {
    tar += bytes;
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(Take(paths, append).status());
  return Contents::Read(tar);
}

std::vector<std::string> ThoseWithContent(const std::string& root,
                                          std::initializer_list<const char*> paths) {
  std::vector<std::string> found;
  for (const char* path : paths) {
    std::error_code error;
    if (!std::filesystem::is_empty(root + path, error) && !error) found.push_back(root + path);
  }
  return found;
}

// By port, since a host has many names. It may also run the member of another cluster, as for
// events.
bool MayServe(const StaticPod& member, const std::vector<std::string>& endpoints) {
  const auto urls = base::ParseUrlList(member.Flag("listen-client-urls"));
  return !urls.ok() || std::ranges::any_of(endpoints, [&](const std::string& endpoint) {
    const auto url = base::ParseUrl(endpoint);
    return !url.ok() || std::ranges::count(*urls, url->port, &base::Url::port) > 0;
  });
}

}  // namespace

std::vector<StaticPod> ProgramsOf(const Contents& contents, const std::string& root) {
  std::vector<StaticPod> programs = StaticPodsOf(contents);
  std::erase_if(programs, [](const StaticPod& pod) { return pod.program.empty(); });
  const File* const settings = contents.At(root + kUnitSettings);
  if (settings != nullptr && std::ranges::none_of(programs, &StaticPod::IsEtcd))
    programs.push_back(PodOfUnit(settings->content));
  return programs;
}

std::vector<Need> NeedsOf(const StaticPod& program, const Contents& contents,
                          const std::string& root) {
  std::vector<Need> needs;
  for (const auto& [flag, value] : program.flags) {
    std::vector<std::string> files = FilesNamedBy(flag, value);
    const size_t direct = files.size();
    std::set<const File*> read;
    for (size_t i = 0; i < files.size(); ++i) {
      needs.push_back(
          {.path = root + program.HostPath(files[i]), .flag = flag, .direct = i < direct});
      const File* const file = contents.At(needs.back().path);
      if (file == nullptr || !read.insert(file).second) continue;
      for (const Document& document : contents.documents()) {
        if (document.path == file->entry.path) FilesNamedIn(document.value, &files);
      }
    }
  }
  return needs;
}

absl::StatusOr<std::vector<std::string>> WithNeededFiles(std::vector<std::string> paths,
                                                         const std::string& root) {
  // A file that is added may name more.
  for (size_t known = 0; std::exchange(known, paths.size()) < paths.size();) {
    ASSIGN_OR_RETURN(const Contents contents, ContentsAt(paths));
    for (const StaticPod& program : ProgramsOf(contents, root)) {
      for (const Need& need : NeedsOf(program, contents, root)) {
        std::error_code error;  // the bundle's check names what is missing
        if (contents.At(need.path) == nullptr && std::ranges::count(paths, need.path) == 0 &&
            std::filesystem::is_regular_file(need.path, error)) {
          paths.push_back(need.path);
        }
      }
    }
  }
  return paths;
}

absl::StatusOr<std::vector<std::string>> PathsToBundle(const std::vector<std::string>& configured) {
  const auto is_config = [](const std::string& path) { return path.ends_with("/keeper.yaml"); };
  if (std::ranges::none_of(configured, is_config)) return configured;
  return WithNeededFiles(configured);
}

std::string MemberDataDir(const std::vector<std::string>& paths,
                          const std::vector<std::string>& endpoints) {
  std::set<std::string> dirs;
  for (const std::string& path : paths) {
    for (const std::string& file : {path, path + "/manifests", path + "/engram.env"}) {
      const bool of_unit = file.ends_with(kUnitSettings);
      std::error_code error;
      if ((!of_unit && !file.ends_with("/manifests")) || !std::filesystem::exists(file, error))
        continue;
      const std::string_view usual = of_unit ? kUnitSettings : "/etc/kubernetes/manifests";
      const std::string root = file.substr(0, file.ends_with(usual) ? file.rfind(usual) : 0);
      const absl::StatusOr<Contents> contents = ContentsAt({file});
      if (!contents.ok()) continue;
      for (const StaticPod& program : ProgramsOf(*contents, root)) {
        const std::string dir = program.Flag("data-dir");
        if (program.IsEtcd() && MayServe(program, endpoints))
          dirs.insert(dir.starts_with('/') ? root + program.HostPath(dir) : "");
      }
    }
  }
  return dirs.size() == 1 ? *dirs.begin() : "";
}

absl::StatusOr<MemberHost> FindMemberHost(const std::string& root) {
  for (const std::vector<std::string>& paths :
       {ThoseWithContent(root, {"/etc/kubernetes/manifests", "/etc/kubernetes/pki",
                                "/etc/systemd/system/kubelet.service.d"}),
        ThoseWithContent(
            root, {kUnitSettings, "/etc/engram/ca.key", "/etc/systemd/system/engram.service.d"})}) {
    ASSIGN_OR_RETURN(const Contents contents, ContentsAt(paths));
    for (const StaticPod& program : ProgramsOf(contents, root)) {
      if (!program.IsEtcd()) continue;
      MemberHost host{.peer_urls = program.Flag("initial-advertise-peer-urls")};
      ASSIGN_OR_RETURN(host.paths, WithNeededFiles(paths, root));
      return host;
    }
  }
  return MemberHost();
}

}  // namespace bundle
