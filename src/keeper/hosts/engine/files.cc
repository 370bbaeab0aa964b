#include "engine/files.h"

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "base/files.h"
#include "base/split.h"
#include "base/status.h"
#include "base/urls.h"
#include "bundle/needs.h"
#include "bundle/static_pods.h"
#include "bundle/tar.h"
#include "config/kubeadm.h"
#include "config/load.h"

namespace engine {
namespace {

std::vector<std::string> ListOfUrls(const std::string& text) {
  const std::vector<std::string_view> parts = base::SplitAtCommas(text);
  return {parts.begin(), parts.end()};
}

void TakeMember(const bundle::StaticPod& pod, Setup* setup) {
  const auto path = [&](std::string_view flag) { return pod.HostPath(pod.Flag(flag)); };
  setup->member = {.name = pod.Flag("name"),
                   .peer_urls = ListOfUrls(pod.Flag("initial-advertise-peer-urls")),
                   .client_urls = ListOfUrls(pod.Flag("advertise-client-urls")),
                   .data_dir = path("data-dir"),
                   .wal_dir = path("wal-dir"),
                   .owner = pod.run_as};
  const int64_t quota = std::strtoll(pod.Flag("quota-backend-bytes").c_str(), nullptr, 0);
  setup->quota_bytes = static_cast<uint64_t>(std::max(quota, int64_t{0}));
  setup->forces_new_cluster = pod.Flag("force-new-cluster").find_first_of("1tT") == 0;
  setup->tls = {.ca_file = path("trusted-ca-file"),
                .cert_file = path("cert-file"),
                .key_file = path("key-file")};
}

void TakeApiServer(const bundle::StaticPod& pod, Setup* setup) {
  const auto path = [&](std::string_view flag) { return pod.HostPath(pod.Flag(flag)); };
  const std::string bound = pod.Flag("bind-address"), port = pod.Flag("secure-port");
  const bool everywhere = bound.empty() || bound == "0.0.0.0" || bound == "::";
  setup->api_server = {
      .address = everywhere ? "127.0.0.1" : bound,
      .port = port.empty() ? "6443" : port,
      .etcd_ca_file = pod.Flag("etcd-cafile"),
      .etcd_ca_file_on_host = path("etcd-cafile"),
      .encryption_config = path("encryption-provider-config"),
      .kubeconfig = base::JoinPath(base::DirName(base::DirName(pod.path)), "admin.conf")};
  if (pod.Flag("etcd-certfile").empty()) return;
  setup->tls = {.ca_file = path("etcd-cafile"),
                .cert_file = path("etcd-certfile"),
                .key_file = path("etcd-keyfile")};
}

void TakeNeighbours(const std::vector<bundle::StaticPod>& pods, Setup* setup) {
  std::vector<std::string>& others = setup->member.other_manifests;
  for (const bundle::StaticPod& pod : pods) {
    const std::string path = RunningPath(pod.path);
    if (pod.is_keeper) {
      setup->keeper = Service::kStaticPod;
      setup->keeper_manifest = path;
      if (!pod.Flag("config").empty()) setup->keeper_config = pod.HostPath(pod.Flag("config"));
    }
    if (!pod.IsKubernetes() || std::ranges::count(others, path) > 0) continue;
    others.push_back(path);
    if (pod.program == "kube-apiserver") {
      TakeApiServer(pod, setup);
    } else if (pod.Flag("leader-elect") != "false") {
      setup->controllers.insert(pod.program);
    }
  }
}

std::vector<bundle::StaticPod> PodsOfManifests(const FileSet& manifests) {
  // A tar that was just written can be read.
  return bundle::StaticPodsOf(TarOf(manifests).value_or(""))
      .value_or(std::vector<bundle::StaticPod>());
}

// Those that are not held, and of those the shortest name: a copy gets a longer one.
std::vector<bundle::StaticPod> OriginalsFirst(std::vector<bundle::StaticPod> pods) {
  std::ranges::stable_sort(pods, {}, [](const bundle::StaticPod& pod) {
    return std::pair(RunningPath(pod.path) != pod.path, pod.path.size());
  });
  return pods;
}

// The kubelet reads a file whatever its name ends in.
void TakeCopies(const FileSet& manifests, Setup* setup) {
  const std::vector<std::string> own = setup->Manifests();
  for (const auto& [path, file] : manifests) {
    if (RunningPath(path) != path || std::ranges::count(own, path) > 0) continue;
    for (const bundle::StaticPod& pod : PodsOfManifests({{path + ".yaml", file}})) {
      Setup other;
      TakeMember(pod, &other);
      const bool is_member = pod.IsEtcd() && setup->service == Service::kStaticPod &&
                             (other.member.data_dir == setup->member.data_dir ||
                              SameUrls(other.member.peer_urls, setup->member.peer_urls));
      if (is_member || (pod.program == "kube-apiserver" && setup->api_server.has_value())) {
        setup->manifest_copies.insert(path);
      }
    }
  }
}

// What follows `begin` in `text`, up to one of `ends`.
std::string TextAfter(const std::string& text, std::string_view begin, const char* ends) {
  const size_t at = text.find(begin);
  if (at == std::string::npos) return "";
  const std::string rest = text.substr(at + begin.size());
  return rest.substr(0, rest.find_first_of(ends));
}

}  // namespace

absl::StatusOr<FileSet> FilesOfTar(std::string_view tar) {
  ASSIGN_OR_RETURN(const std::vector<bundle::StaticPod> pods, bundle::StaticPodsOf(tar));
  const bool by_number = std::ranges::any_of(pods, &bundle::StaticPod::RunsAsUser);
  const bool under_unit = std::ranges::none_of(pods, &bundle::StaticPod::IsEtcd);
  const auto owner = [&](int64_t number, const std::string& name) -> std::string {
    if (number == 0 || by_number) return std::to_string(number);
    if (!name.empty()) return name;
    return under_unit ? bundle::kUnitUser : "0";  // earlier releases recorded no names
  };
  FileSet files;
  RETURN_IF_ERROR(bundle::ReadTar(tar, [&](const bundle::Entry& entry, std::string_view content) {
    // As on a host, where these are the copies that a recovery keeps.
    if (base::BaseName(entry.path).starts_with('.')) return absl::OkStatus();
    files["/" + entry.path] = {.content = std::string(content),
                               .link = entry.target,
                               .folder = entry.type == bundle::Entry::Type::kFolder,
                               .mode = entry.mode & 0777,
                               .user = owner(entry.uid, entry.user),
                               .group = owner(entry.gid, entry.group)};
    return absl::OkStatus();
  }));
  DropSuperseded(&files);
  return files;
}

absl::StatusOr<std::string> TarOf(const FileSet& files) {
  std::string tar;
  const auto append = [&](std::string_view bytes) {
    tar += bytes;
    return absl::OkStatus();
  };
  bundle::TarWriter writer(append);
  for (const auto& [path, file] : files) {
    if (file.folder || path.empty() || !bundle::PathFault(path.substr(1)).empty()) continue;
    const auto type = file.link.empty() ? bundle::Entry::Type::kFile : bundle::Entry::Type::kLink;
    RETURN_IF_ERROR(writer.Add({.path = path.substr(1),
                                .type = type,
                                .mode = file.mode,
                                .size = file.content.size(),
                                .target = file.link},
                               file.content));
  }
  RETURN_IF_ERROR(writer.Finish());
  return tar;
}

std::string ContentOf(const FileSet& files, const std::string& path) {
  constexpr int kLinksMax = 40;
  std::string wanted = path;
  int links = 0;
  for (size_t end = wanted.find('/', 1); links < kLinksMax;) {
    const std::string head = wanted.substr(0, end);
    const auto found = files.find(head);
    if (found != files.end() && !found->second.link.empty()) {
      const auto target = std::filesystem::path(head).parent_path() / found->second.link;
      wanted = target.lexically_normal().string() + wanted.substr(head.size());
      end = wanted.find('/', 1);
      ++links;
    } else if (end == std::string::npos) {
      return found == files.end() ? "" : found->second.content;
    } else {
      end = wanted.find('/', end + 1);
    }
  }
  return "";
}

std::set<std::string> NeededPaths(const FileSet& files) {
  // A tar that was just written can be read.
  const auto contents =
      bundle::Contents::Read(TarOf(files).value_or("")).value_or(bundle::Contents());
  std::set<std::string> paths;
  for (const bundle::StaticPod& program : bundle::ProgramsOf(contents)) {
    for (const bundle::Need& need : bundle::NeedsOf(program, contents)) paths.insert(need.path);
  }
  return paths;
}

std::string HeldPath(const std::string& manifest) {
  return base::JoinPath(base::DirName(manifest) + std::string(bundle::kStoppedSuffix),
                        base::BaseName(manifest));
}

std::string RunningPath(const std::string& path) {
  std::string folder = base::DirName(path);
  if (!folder.ends_with(bundle::kStoppedSuffix)) return path;
  folder.resize(folder.size() - bundle::kStoppedSuffix.size());
  return base::JoinPath(folder, base::BaseName(path));
}

void DropSuperseded(FileSet* files) {
  std::erase_if(*files, [&](const auto& file) {
    const std::string running = RunningPath(file.first);
    return running != file.first && files->contains(running);
  });
}

std::string Setup::Definition() const {
  return service == Service::kUnit ? kUnitSettings : member.etcd_manifest;
}

std::vector<std::string> Setup::Manifests() const {
  std::vector<std::string> all = member.other_manifests;
  all.insert(all.end(), {keeper_manifest, member.etcd_manifest});
  std::erase(all, "");
  return all;
}

Setup SetupOf(const FileSet& files, const std::vector<std::string>& peer_urls) {
  // Beside kubeadm's folder, any other of that name is somebody's copy.
  const auto is_usual = [](const std::string& path) {
    return base::DirName(RunningPath(path)) == "/etc/kubernetes/manifests";
  };
  const bool has_usual = std::ranges::any_of(files, is_usual, &FileSet::value_type::first);
  FileSet manifests;
  for (const auto& [path, file] : files) {
    if (base::BaseName(base::DirName(RunningPath(path))) != "manifests") continue;
    if (has_usual && !is_usual(path)) continue;
    manifests[path] = {.content = ContentOf(files, path)};
  }
  const std::vector<bundle::StaticPod> pods = PodsOfManifests(manifests);

  Setup setup;
  for (const bundle::StaticPod& pod : OriginalsFirst(pods)) {
    const bool settled =
        setup.service == Service::kStaticPod &&
        (SameUrls(setup.member.peer_urls, peer_urls) ||
         !SameUrls(ListOfUrls(pod.Flag("initial-advertise-peer-urls")), peer_urls));
    if (!pod.IsEtcd() || settled) continue;
    TakeMember(pod, &setup);
    setup.service = Service::kStaticPod;
    setup.member.etcd_manifest = RunningPath(pod.path);
  }
  if (setup.service == Service::kUnknown && files.contains(kUnitSettings)) {
    TakeMember(bundle::PodOfUnit(ContentOf(files, kUnitSettings)), &setup);
    setup.service = Service::kUnit;
  }
  if (!setup.member.data_dir.starts_with('/')) setup.service = Service::kUnknown;

  if (files.contains(kKeeperDropIn)) {
    setup.keeper = Service::kUnit;
    const std::string named = TextAfter(ContentOf(files, kKeeperDropIn), "--config \"", "\"");
    if (!named.empty()) setup.keeper_config = named;
  }
  TakeNeighbours(pods, &setup);
  TakeCopies(manifests, &setup);
  setup.kubelet = files.contains("/etc/kubernetes/kubelet.conf");
  return setup;
}

std::optional<config::Config> KeeperConfigOf(const FileSet& files, const Setup& setup) {
  const auto loaded = config::Parse(ContentOf(files, setup.keeper_config), setup.keeper_config);
  return loaded.ok() ? std::optional(loaded->config) : std::nullopt;
}

std::vector<std::string> SecretFilesOf(const config::Config& config) {
  std::vector<std::string> paths;
  const auto add = [&](const config::Secret& secret) {
    if (secret.source == config::Secret::Source::kFile) paths.push_back(secret.where);
  };
  for (const config::Store& store : config.stores) {
    add(store.credentials);
    paths.insert(paths.end(), {store.prune_credentials_file, store.ca_file});
  }
  for (const config::Cluster& cluster : config.clusters) {
    if (cluster.user.has_value()) add(cluster.user->password);
    add(cluster.heartbeat_url);
  }
  std::erase(paths, "");
  return paths;
}

std::string HostOf(const std::vector<std::string>& urls) {
  const auto url = base::ParseUrl(urls.empty() ? "" : urls.front());
  return url.ok() ? url->host : "";
}

bool SameUrls(std::vector<std::string> a, std::vector<std::string> b) {
  std::ranges::sort(a);
  std::ranges::sort(b);
  return a == b;
}

bool IsKubeletArguments(const std::string& path) {
  return path == kKubeletFlags || std::ranges::count(config::kKubeletExtraArguments, path) > 0;
}

std::string NodeNameOverride(const FileSet& files) {
  // The operator's come first here, and last on the kubelet's command line.
  std::string flags;
  for (const auto& [path, file] : files) {
    if (!IsKubeletArguments(path)) continue;
    for (const auto& one : bundle::ParseEnvironmentFile(ContentOf(files, path)))
      flags += one.value + " ";
  }
  return TextAfter(flags, "--hostname-override=", " \"\n");
}

}  // namespace engine
