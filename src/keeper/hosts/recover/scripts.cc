#include "recover/scripts.h"

#include <fmt/format.h>

#include "base/files.h"
#include "base/urls.h"
#include "recover/terms.h"

namespace recover {
namespace {

// A kubelet stops no pod until it has reached an API server once, so one that started during the
// outage needs help. It does not restart a pod whose manifest is gone.
// Without its member an API server takes its whole grace period to end, and it has nothing to save.
constexpr char kAwaitStopped[] = R"sh(began=$(date +%s) sent=
end=$((began + seconds))
while runs; do
  now=$(date +%s) signal=
  [ "$now" -lt "$end" ] || fail "its old member still runs after $seconds s (split-brain risk): stop it"
  [ "$now" -lt $((began + 5)) ] || signal=TERM
  [ "$now" -lt $((began + 35)) ] || signal=KILL
  if [ "$signal" != "$sent" ]; then
    for pid in $(members); do kill -s "$signal" "$pid" 2>/dev/null || true; done
    sent=$signal
  fi
  sleep 0.3
done
while [ -n "$api_port" ] && { pids=$(api_servers); [ -n "$pids" ] || listens "$api_port"; }; do
  [ "$(date +%s)" -lt "$end" ] || fail "its API server still runs after $seconds s: stop it"
  [ -z "$pids" ] || kill -KILL $pids 2>/dev/null || true
  sleep 0.3
done
)sh";

// The kubelet restarts a container that ends, but may miss a manifest that goes and comes back.
constexpr char kRestartKeeperPod[] =
    R"sh(for name in $([ ! -e "$manifest" ] || grep -lx engram-keeper /proc/[0-9]*/comm 2>/dev/null); do
  process=${name%/comm}
  if grep -qszx run "$process/cmdline" && { grep -qszF "$config" "$process/cmdline" || ! grep -qsz ^--config "$process/cmdline"; }; then
    kill "${process#/proc/}" 2>/dev/null || true
  fi
done
)sh";

// The old member goes first and the new one comes last, so no member ever meets the other's WAL.
constexpr char kSwapMembers[] = R"sh([ ! -e "$data/$marker" ] || exit 0
[ -e "$new/$marker" ] || fail "its restored member is gone from $new"
! runs || fail "its old member runs again (split-brain risk)"
aside "$data/member" "$old"
if [ -n "$wal" ] && [ -d "$wal/.restoring" ]; then
  for staged in "$wal"/.restoring/*.wal; do
    [ ! -e "$staged" ] || { wal_aside; mv "$staged" "$wal/"; sync "$wal"; }
  done
  rmdir "$wal/.restoring"
fi
mv "$new/member" "$data/member"
sync "$data"
rmdir "$new"
)sh";

std::string Release(const std::string& manifest) {
  return fmt::format("move {} {}\n", Quote(HeldPath(manifest)), Quote(manifest));
}

// The pod may have been given a newer manifest since this one was held.
std::string ReleaseIfMissing(const std::string& manifest) {
  return fmt::format("[ -e {} ] || {}", Quote(manifest), Release(manifest));
}

}  // namespace

std::string OpenPortsScript(const std::vector<std::string>& urls) {
  std::string script = R"sh(try() {
  if command -v bash >/dev/null; then timeout 3 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$2" "$3"; else timeout 3 nc -z "$2" "$3"; fi &&
    printf '%s\n' "$1"
}
)sh";
  for (const std::string& text : urls) {
    const auto url = base::ParseUrl(text);
    if (!url.ok() || url->is_unix()) continue;
    script += fmt::format("try {} {} {} &\n", Quote(text), Quote(url->host), Quote(url->port));
  }
  return script + "wait\n";
}

std::string ListDataScript(const std::string& folder) {
  return "folder=" + Quote(folder) + R"sh(
[ -d "$folder" ] || exit 0
cd "$folder"
for file in log-lost db *.snap.db *.wal; do [ ! -f "$file" ] || stat -L -c '%n %s %y' -- "$file"; done
)sh";
}

std::string ReadDbScript(const Setup& setup) {
  return MemberPrologue(setup) + R"sh(! runs || fail "its old member runs again (split-brain risk)"
[ ! -e "$db" ] || { why=$(cat "$db" 2>&1 >&3); } 3>&1 ||
  fail "its db cannot be read ($why); to do without it, rename $data/member there"
)sh";
}

std::string StopScript(const Setup& setup, base::Duration timeout) {
  std::string script =
      MemberPrologue(setup) + fmt::format("seconds={}\n", timeout / std::chrono::seconds(1));
  for (const std::string& copy : setup.manifest_copies) {
    const std::string hidden = base::JoinPath(base::DirName(copy), "." + base::BaseName(copy));
    script += fmt::format("move {} {}\n", Quote(copy), Quote(hidden));
  }
  for (const std::string& manifest : setup.Manifests()) {
    script += fmt::format("move {} {}\n", Quote(manifest), Quote(HeldPath(manifest)));
  }
  if (setup.service == Service::kUnit) {
    script += "service disable --quiet engram\nservice stop engram\n";
  }
  return script + kAwaitStopped;
}

std::string UploadScript(const Setup& setup, const std::string& token, const Upload& upload) {
  std::string script =
      MemberPrologue(setup, token) + fmt::format("name={} bytes={} sum={}\n", Quote(upload.name),
                                                 upload.bytes, Quote(upload.sha256));
  if (upload.first) script += "make_dirs\nrm -rf \"$new\" ${wal:+\"$wal/.restoring\"}\n";
  script += R"sh(umask 077
file=$new/$name
case $name in member/wal/*) [ -z "$wal" ] || file=$wal/.restoring/${name##*/} ;; esac
mkdir -p "${file%/*}"
if ! why=$(cat 2>&1 >"$file"); then
  rm -rf "$new" ${wal:+"$wal/.restoring"}
  fail "cannot write to $data: ${why##*: }"
fi
[ "$(sha256sum <"$file")" = "$sum  -" ] || fail "$file did not arrive whole"
truncate -s "$bytes" "$file"
sync "$file" "${file%/*}"
)sh";
  if (!upload.last) return script;
  return script +
         R"sh(: >"$new/marker"
chown -R "${owner:-$(stat -L -c %u:%g "$data")}" "$new" ${wal:+"$wal/.restoring"}
mv "$new/marker" "$new/$marker"
sync "$new/member" "$new" "$data" ${wal:+"$wal"}
)sh";
}

std::string SwapScript(const Setup& setup, const std::string& token) {
  return MemberPrologue(setup, token) + kSwapMembers;
}

std::string DropStagedScript(const Setup& setup) {
  return MemberPrologue(setup) + "rm -rf \"$new\" ${wal:+\"$wal/.restoring\"}\n";
}

std::string ClearScript(const Setup& setup, const std::string& token) {
  return MemberPrologue(setup, token) + R"sh(! runs || fail "its old member runs again"
aside "$data/member" "$old"
[ -z "$wal" ] || wal_aside
rm -rf "$new"
make_dirs
)sh";
}

std::string StartMemberScript(const Setup& setup) {
  std::string script = MemberPrologue(setup);
  if (setup.service == Service::kUnit) {
    return script +
           "service daemon-reload\nservice enable --quiet engram\nservice reset-failed engram || "
           "true\n"
           "service start --no-block engram\n";
  }
  // The kubelet of an external etcd host is set up by a drop-in, which may just have been put back.
  if (!setup.kubelet) script += "service daemon-reload\n";
  // A restart ends the kubelet's back-off of up to five minutes, and registers a node that the
  // restored data lacks.
  return script + Release(setup.member.etcd_manifest) +
         "service is-enabled kubelet >/dev/null || service enable --quiet kubelet\n"
         "service restart kubelet\n";
}

std::string StartApiServerScript(const Setup& setup) {
  std::string script = MemberPrologue(setup);
  for (const std::string& manifest : setup.member.other_manifests)
    script += ReleaseIfMissing(manifest);
  return script;
}

std::string StartKeeperScript(const Setup& setup, const config::Config& config) {
  std::string script = MemberPrologue(setup);
  // A keeper whose only store is a new empty folder would hide a disk that is not mounted.
  std::string any_store = "false";
  for (const config::Store& store : config.stores) {
    any_store += store.path.empty() ? " || true" : " || [ -d " + Quote(store.path) + " ]";
  }
  for (const config::Store& store : config.stores) {
    if (store.path.empty()) continue;
    const std::string is_mounted =
        store.mount_point.empty() ? "true" : "mountpoint -q " + Quote(store.mount_point);
    script += fmt::format(
        "[ -d {0} ] || {{ {{ {1}; }} && {2} && mkdir -m 700 {0}; }} || fail mount the store {0}\n",
        Quote(store.path), any_store, is_mounted);
  }
  for (const config::Cluster& cluster : config.clusters) {
    if (base::DirName(cluster.drill.kube_apiserver) != config.state_dir) continue;
    script += "copy=" + Quote(cluster.drill.kube_apiserver) + R"sh(
tries=600
while [ ! -e "$copy" ] && [ -n "$api_port" ] && [ $((tries -= 1)) -gt 0 ]; do
  for pid in $(api_servers); do
    mkdir -p -m 700 "${copy%/*}"
    cp "/proc/$pid/exe" "$copy.new"
    mv "$copy.new" "$copy"
  done
  sleep 0.3
done
)sh";
  }
  if (setup.keeper == Service::kStaticPod) {
    return script +
           fmt::format("manifest={} config={}\n", Quote(setup.keeper_manifest),
                       Quote(setup.keeper_config)) +
           kRestartKeeperPod + ReleaseIfMissing(setup.keeper_manifest);
  }
  return script +
         "service daemon-reload\nservice enable --quiet engram-keeper\n"
         "service restart engram-keeper\n";
}

}  // namespace recover
