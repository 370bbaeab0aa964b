#include "config/deployment.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>

#include "base/files.h"
#include "base/log.h"
#include "text/host_folders.h"

namespace config {
namespace {

// A JSON string is a YAML string.
constexpr std::string_view kPodText = R"(# Written by `engram-keeper init`.
apiVersion: v1
kind: Pod
metadata:
  name: engram-keeper
  namespace: kube-system
  labels:
    component: engram-keeper
    tier: control-plane
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  automountServiceAccountToken: false
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: engram-keeper
      image: {image}
      imagePullPolicy: IfNotPresent
      command:
        - engram-keeper
        - {config}
        - run
{env}      securityContext:
        runAsUser: 0
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
          add: [DAC_OVERRIDE]
      resources:
        requests:
          cpu: 50m
          memory: 128Mi
        # A drill runs a whole server in this container: allow the size of the database and 2 GiB more.
        limits:
          memory: 4Gi
      livenessProbe:
        httpGet: {{host: {host}, path: /healthz, port: {port}, scheme: HTTP}}
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 6
      volumeMounts:
        - {{name: scratch, mountPath: /tmp}}
{mounts}  volumes:
    - name: scratch
      emptyDir: {{sizeLimit: 4Gi}}
{volumes})";

struct PodVolume {
  Mount mount;
  bool writable = false;
  const char* type = "Directory";
  bool propagates = false;  // the host may mount or unmount something in it while the pod runs
};

// The files that the daemon reads, beside its own folder.
std::vector<std::string> FilesNamedBy(const Config& config) {
  std::vector<std::string> paths;
  for (const Store& store : config.stores) {
    paths.insert(paths.end(), {store.ca_file, store.prune_credentials_file});
    if (store.credentials.source == Secret::Source::kFile) paths.push_back(store.credentials.where);
  }
  for (const Cluster& cluster : config.clusters) {
    paths.insert(paths.end(), cluster.bundle.paths.begin(), cluster.bundle.paths.end());
    paths.insert(paths.end(), {cluster.tls.ca_file, cluster.tls.cert_file, cluster.tls.key_file});
    if (cluster.user.has_value()) paths.push_back(cluster.user->password.where);
  }
  std::erase(paths, "");
  return paths;
}

std::vector<PodVolume> PodVolumes(const Config& config, const std::string& path,
                                  const ControlPlane& plane, const std::string& ca_bundle) {
  const auto same = [](const std::string& one) { return Mount{.host = one, .container = one}; };
  std::vector<PodVolume> volumes = {{same(base::DirName(path))},
                                    {same(config.state_dir), true, "DirectoryOrCreate"},
                                    {same(plane.folder)}};
  // Not DirectoryOrCreate: that would hide a disk that is not mounted.
  for (const Store& store : config.stores) {
    if (store.path.empty()) continue;
    const std::string folder = FolderToExpose(store);
    const auto is_it = [&](const PodVolume& one) {
      return one.propagates && one.mount.host == folder;
    };
    // `readOnly` does not extend to what is mounted below.
    if (std::ranges::none_of(volumes, is_it))
      volumes.push_back({same(folder), folder == store.path, "Directory", true});
  }
  std::vector<std::string> files = FilesNamedBy(config);
  if (!ca_bundle.empty()) files.push_back(ca_bundle);
  for (const std::string& file : files) {
    const auto holds = [&](const PodVolume& one) { return IsInside(file, one.mount.container); };
    if (std::ranges::any_of(volumes, holds)) continue;
    // In its own place, /etc would hide the image's. The kubelet's folder is treated alike.
    const std::string folder = base::DirName(file);
    const bool alone = folder.rfind('/') == 0 || folder == plane.kubelet_folder;
    volumes.push_back(alone ? PodVolume{same(file), false, "File"} : PodVolume{same(folder)});
    // Only a mounted folder shows a file that was replaced.
    const std::string second = text::kHostFolders + folder;
    const auto is_second = [&](const PodVolume& one) { return one.mount.container == second; };
    if (alone && folder != "/" && std::ranges::none_of(volumes, is_second))
      volumes.push_back({{.host = folder, .container = second}, false, "Directory", true});
  }
  // Only a look at the member's data shows that it has not moved to a store's disk.
  for (const Cluster& cluster : config.clusters) {
    const std::string& data =
        cluster.member_data_dir.empty() ? plane.member_data_dir : cluster.member_data_dir;
    const auto holds = [&](const PodVolume& one) { return IsInside(data, one.mount.container); };
    const auto is_folder = [&](const Store& store) {
      return !store.path.empty() && std::ranges::count(cluster.stores, store.name) > 0;
    };
    if (data.starts_with('/') && std::ranges::any_of(config.stores, is_folder) &&
        std::ranges::none_of(volumes, holds)) {
      volumes.push_back({same(data), false, "DirectoryOrCreate", true});
    }
  }
  // Without a type: a plugin that has not started yet must not keep backups from starting.
  for (const Mount& socket : plane.kms_mounts) volumes.push_back({socket, false, ""});
  return volumes;
}

// One word of a unit file's setting.
std::string UnitWord(std::string_view text, bool in_command) {
  std::string word = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') word += '\\';
    if (c == '%' || (c == '$' && in_command)) word += c;
    word += c == '\n' ? std::string("\\n") : std::string(1, c);
  }
  return word + "\"";
}

}  // namespace

std::string FolderToExpose(const Store& store) {
  // These would hide the image's own, or open too much of the host to the daemon.
  constexpr std::string_view kSystemFolders[] = {
      "/bin",  "/boot", "/dev", "/etc",  "/home", "/lib", "/lib64", "/opt",
      "/proc", "/root", "/run", "/sbin", "/sys",  "/tmp", "/usr",   "/var"};
  if (store.mount_point.empty()) return store.path;
  const std::string parent = base::DirName(store.mount_point);
  const auto holds = [&](std::string_view folder) { return IsInside(parent, folder); };
  return parent == "/" || std::ranges::any_of(kSystemFolders, holds) ? store.path : parent;
}

std::string StaticPodText(const Config& config, const std::string& path, const std::string& image,
                          const ControlPlane& plane, const std::string& ca_bundle) {
  std::string mounts, volumes;
  size_t number = 0;
  for (const PodVolume& volume : PodVolumes(config, path, plane, ca_bundle)) {
    mounts += fmt::format("        - {{name: host-{}, mountPath: {}, readOnly: {}{}}}\n", ++number,
                          base::JsonString(volume.mount.container), !volume.writable,
                          volume.propagates ? ", mountPropagation: HostToContainer" : "");
    volumes += fmt::format("    - name: host-{}\n      hostPath: {{path: {}, type: \"{}\"}}\n",
                           number, base::JsonString(volume.mount.host), volume.type);
  }
  const size_t colon = config.listen.rfind(':');
  std::string host = config.listen.substr(0, colon);
  if (host.starts_with('[')) host = host.substr(1, host.size() - 2);
  if (host == "0.0.0.0" || host == "::") host = "127.0.0.1";
  const std::string env =
      ca_bundle.empty() ? ""
                        : fmt::format("      env:\n        - {{name: SSL_CERT_FILE, value: {}}}\n",
                                      base::JsonString(ca_bundle));
  return fmt::format(kPodText, fmt::arg("image", base::JsonString(image)), fmt::arg("env", env),
                     fmt::arg("config", base::JsonString("--config=" + path)),
                     fmt::arg("host", base::JsonString(host)),
                     fmt::arg("port", config.listen.substr(colon + 1)), fmt::arg("mounts", mounts),
                     fmt::arg("volumes", volumes));
}

std::string UnitDropInText(const Config& config, const std::string& path,
                           const std::string& program) {
  std::string text = fmt::format(
      "# Written by `engram-keeper init`.\n[Service]\nExecStart=\nExecStart={} --config {} run\n"
      "ReadWritePaths={}\n",
      UnitWord(program, true), UnitWord(path, true), UnitWord(config.state_dir, false));
  // With "-", a store that is missing does not stop the others.
  for (const Store& store : config.stores) {
    if (!store.path.empty())
      text += "ReadWritePaths=" + UnitWord("-" + FolderToExpose(store), false) + "\n";
  }
  return text;
}

}  // namespace config
