#include "engine/scripts.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <sstream>

#include "base/base64.h"
#include "base/urls.h"
#include "config/kubeadm.h"
#include "engine/remote.h"
#include "restore/destination.h"

namespace engine {
namespace {

// Facts are "NAME\0VALUE\0", after this mark.
constexpr std::string_view kFactsMark("engram-facts\0", 13);
constexpr char kFactFunction[] = R"sh(fact() { printf '%s\0%s\0' "$1" "$2"; }
printf 'engram-facts\0'
)sh";

constexpr char kReadHost[] =
    R"sh(command -v bash >/dev/null || command -v nc >/dev/null || fail "it has neither bash nor nc"
fact hostname "$(uname -n)"
fact machine "$(uname -m)"
if command -v ip >/dev/null; then
  for device in $(ip -o route show default | sed -n 's/.* dev \([^ ]*\).*/\1/p') ''; do
    for address in $(ip -o address show ${device:+dev "$device"} scope global | sed -n 's,.* inet6* \([^/ ]*\).*,\1,p'); do
      fact address "$address"
    done
  done
else
  for address in $(hostname -I); do fact address "$address"; done
fi
if systemctl is-enabled engram-keeper >/dev/null 2>&1; then fact keeper_unit 1; fi
if systemctl cat engram-keeper >/dev/null 2>&1; then fact keeper_installed 1; fi
for path do
  [ -e "$path" ] || continue
  set -- "$@" "$path"
done
shift "$given"
[ $# = 0 ] || find -L "$@" -path /etc/kubernetes/tmp -prune -o -type f ! -name '.*' -exec sh -ec '
  for file do
    set -- $(stat -L -c "%s %a %u %g" "$file")
    user=$3 group=$4
    [ "$3" = 0 ] || user=$(stat -L -c %U "$file" | grep -v -e ^UNKNOWN -e " ") || user=$3
    [ "$4" = 0 ] || group=$(stat -L -c %G "$file" | grep -v -e ^UNKNOWN -e " ") || group=$4
    printf "file\\0%s\\0mode\\0%s\\0content\\0" "$file" "$2 $user $group"
    [ "$1" -gt 1048576 ] || base64 <"$file"
    printf "\\0"
  done' sh {} +
)sh";

constexpr char kMemberFunctions[] = R"sh(db=$data/member/snap/db new=$data/.restoring
listens() { grep -qs ":$1 [0-9A-F]*:0000 0A " /proc/net/tcp /proc/net/tcp6; }
runs() { listens "$peer_port" || { [ -e "$db" ] && ! flock -ns 7 7<"$db"; }; }
service() { systemctl "$@" 8>&-; }
move() { if [ -e "$1" ]; then mkdir -p "${2%/*}"; mv -f "$1" "$2"; sync "${2%/*}"; fi; }
aside() {
  [ -e "$1" ] || return 0
  mkdir -p "$2"
  to=$2/${1##*/}
  while [ -e "$to" ]; do to=$to.again; done
  mv "$1" "$to"
  sync "$2" "${1%/*}"
}
wal_aside() { for file in "$wal"/*.wal "$wal"/*.tmp "$wal"/*.broken; do aside "$file" "$old/wal"; done; }
make_dirs() {
  for dir in "$data" ${wal:+"$wal"}; do
    mkdir -p "$dir"
    chmod 700 "$dir"
    [ -z "$owner" ] || chown "$owner" "$dir"
  done
}
)sh";

// What the running server has open, and what systemd would start, go before our reading of a file.
constexpr char kAskSystem[] =
    R"sh(show() { systemctl show --value -p "$1" "$unit" 2>/dev/null || true; }
if systemctl is-active "$unit" >/dev/null 2>&1 || [ "$(show ActiveState)" = activating ]; then fact supervised 1; fi
pids=$(members any)
if [ "$unit" = engram ]; then
  main=$(show MainPID)
  [ "${main:-0}" = 0 ] || pids=$main
  if show ExecStart | grep -qE ' --?(name|data-dir|wal-dir|initial-|config-file|force-new)' || show Environment | grep -qE 'ETCD_(WAL_DIR|CONFIG_FILE|FORCE_NEW)'; then
    fact mismatch "its unit has settings of its own"
  fi
  show EnvironmentFiles | while read -r file _; do
    if [ "$file" != /etc/engram/engram.env ] && grep -qsE '^[[:blank:]]*ETCD_(NAME|DATA_DIR|WAL_DIR|INITIAL_|CONFIG_FILE|FORCE_NEW)' "$file"; then
      fact mismatch "its unit also reads $file"
    fi
  done
fi
for pid in $pids; do
  fact running 1
  if readlink "/proc/$pid/cwd" >/dev/null; then fact inspected 1; fi
  for fd in $(find "/proc/$pid/fd" -lname '*/member/snap/db' -o -lname '*/member/snap/db (deleted)' -o -lname '*.wal' -o -lname '*.wal (deleted)' 2>/dev/null); do
    open=$(readlink "$fd") || continue
    case $open in
      *' (deleted)') fact data_deleted 1; continue ;;
      *.wal) fact wal_open 1; expected=${wal:-$data/member/wal}/${open##*/} ;;
      *) expected=$db ;;
    esac
    # The server may have replaced or closed the file just now.
    [ "$fd" -ef "$expected" ] || [ "$open" -ef "$expected" ] || [ "$(readlink "$fd")" != "$open" ] || fact mismatch "its server uses $open, not $expected"
  done
done
)sh";

constexpr char kReadMember[] = R"sh(for file in "${wal:-$data/member/wal}"/*.wal; do
  if [ -e "$file" ] && [ -e "$db" ]; then fact has_data 1; fi
done
if runs; then fact running 1; fi
for file in "$data"/member/restored-*; do [ ! -e "$file" ] || fact restored "${file##*/member/restored-}"; done
for file in "$new"/member/restored-*; do [ ! -e "$file" ] || fact staged "${file##*/member/restored-}"; done
[ ! -e "$db" ] || fact db_bytes "$(stat -L -c %s "$db")"
dir=$data
while [ ! -d "$dir" ]; do dir=$(dirname "$dir"); done
# What an earlier attempt left is removed before new data comes.
left=$(du -sk "$new" 2>/dev/null | cut -f 1)
fact free_bytes "$(($(stat -f -c '%f * %S' "$dir") + ${left:-0} * 1024))"
fact end 1
)sh";

// A file whose user or group this host lacks stays root's.
constexpr char kPutFunctions[] =
    R"sh(has() { case $2 in *[!0-9]*) find / -maxdepth 0 "$1" "$2" >/dev/null 2>&1 ;; esac; }
own() {
  ! has -user "${1%:*}" || chown -- "${1%:*}" "$2"
  ! has -group "${1#*:}" || chgrp -- "${1#*:}" "$2"
}
folder() { [ -e "$1" ] || { mkdir -p "$1"; own "$3" "$1"; chmod "$2" "$1"; }; }
link() { [ -e "$1" ] || [ -L "$1" ] || { mkdir -p "${1%/*}/"; ln -s -- "$2" "$1"; }; }
put() {
  [ "$2" = replace ] || [ ! -e "$1" ] || return 0
  mkdir -p "${1%/*}/"
  beside=${1%/*}/.${1##*/}
  (umask 077; printf %s "$5" | base64 -d >"$beside.new")
  own "$4" "$beside.new"
  chmod "$3" "$beside.new"
  [ ! -e "$1" ] || [ -z "$old" ] || [ -e "$beside.$old" ] || cp -p "$1" "$beside.$old"
  sync "$beside.new"
  mv -f "$beside.new" "$1"
  sync "${1%/*}/"
}
)sh";

// Any process can have that name, but only this host's API server has this host's file.
constexpr char kApiServerFunction[] = R"sh(api_servers() {
  for name in $(grep -lx kube-apiserver /proc/[0-9]*/comm 2>/dev/null); do
    process=${name%/comm}
    if [ -O "$process" ] && [ "$process/root$api_ca" -ef "$api_ca_on_host" ]; then echo "${process#/proc/}"; fi
  done
}
)sh";

// The servers that have this member's db file open; without one, or with `any`, its peer port too.
constexpr char kMembersFunction[] = R"sh(members() {
  sockets=$(grep -hs ":$peer_port [0-9A-F]*:0000 0A " /proc/net/tcp /proc/net/tcp6 | while read -r _ _ _ _ _ _ _ _ _ inode _; do echo "socket:[$inode]"; done)
  for name in $(grep -lx -e etcd -e engram /proc/[0-9]*/comm 2>/dev/null); do
    process=${name%/comm}
    if [ -n "$(find -L "$process/fd" -maxdepth 1 -samefile "$db" 2>/dev/null)" ] ||
      { { [ $# = 1 ] || [ ! -e "$db" ]; } && [ -n "$sockets" ] && ls -l "$process/fd" 2>/dev/null | grep -qF "$sockets"; }; then
      echo "${process#/proc/}"
    fi
  done
}
)sh";

std::string HexPort(const std::string& port) {
  int number = 0;
  std::from_chars(port.data(), port.data() + port.size(), number);
  return fmt::format("{:04X}", number);
}

uint64_t NumberOfFact(std::string_view text) {
  uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

}  // namespace

std::string MemberPrologue(const Setup& setup, const std::string& token) {
  const MemberSetup& member = setup.member;
  const auto peer = base::ParseUrl(member.peer_urls.empty() ? "" : member.peer_urls.front());
  const ApiServer api = setup.api_server.value_or(ApiServer());
  return fmt::format(
      "data={} wal={} owner={} unit={} peer_port={} api_port={} api_ca={} api_ca_on_host={}\n"
      "old=$data/{} marker=member/restored-{}\n{}{}{}",
      Quote(member.data_dir),
      Quote(member.wal_dir == member.data_dir + "/member/wal" ? "" : member.wal_dir),
      Quote(member.owner), setup.service == Service::kUnit ? "engram" : "kubelet",
      HexPort(peer.ok() ? peer->port : ""), api.port.empty() ? "" : HexPort(api.port),
      Quote(api.etcd_ca_file), Quote(api.etcd_ca_file_on_host),
      Quote(std::string(restore::kOldDataPrefix) + token), Quote(token), kMemberFunctions,
      kMembersFunction, kApiServerFunction);
}

std::string ReadHostScript(const std::set<std::string>& more, const std::string& facts) {
  std::set<std::string> paths = {"/etc/kubernetes", "/etc/engram",  "/etc/engram-keeper",
                                 kKeeperDropIn,     kKubeletConfig, kKubeletFlags,
                                 kUnitDropIns};
  for (const char* path : config::kKubeletExtraArguments) paths.insert(path);
  for (const std::string& path : more) {
    const auto holds = [&](const std::string& one) { return path.starts_with(one + "/"); };
    if (!path.empty() && std::ranges::none_of(paths, holds)) paths.insert(path);
  }
  std::string words;
  for (const std::string& path : paths) words += " " + Quote(path);
  return fmt::format(
      "{{\nset --{}\ngiven=$#\n{}{}(fact() {{ printf 'job:%s\\0%s\\0' \"$1\" \"$2\"; "
      "}}\n{}\n)\nfact end 1\n}}\n",
      words, kFactFunction, kReadHost, facts);
}

std::string CheckClockScript(base::Duration now) {
  return fmt::format("skew=$(($(date +%s) - {}))", now / std::chrono::seconds(1)) + R"sh(
[ "${skew#-}" -le 300 ] || fail "its clock shows $(date -u +%FT%TZ), ${skew#-} s from this machine's: set the one that is wrong"
)sh";
}

std::string ReadMemberScript(const Setup& setup) {
  return MemberPrologue(setup) + kFactFunction + kAskSystem + kReadMember;
}

std::string ReadPeerPortScript(const std::vector<std::string>& peer_urls) {
  return MemberPrologue({.member = {.peer_urls = peer_urls}}) + kFactFunction +
         "if listens \"$peer_port\"; then fact running 1; fi\nfact end 1\n";
}

absl::Status ParseFacts(std::string_view output, Host* host) {
  const size_t mark = output.find(kFactsMark);
  if (mark != 0 && mark != output.npos) {
    return absl::FailedPreconditionError(
        "its login scripts print text, which garbles connections through ssh: silence them");
  }
  std::istringstream facts(
      std::string(mark == output.npos ? "" : output.substr(mark + kFactsMark.size())));
  File* file = nullptr;
  for (std::string name, value;
       std::getline(facts, name, '\0') && std::getline(facts, value, '\0');) {
    if (name == "hostname") host->hostname = value;
    if (name == "machine")
      host->architecture = value == "x86_64" ? "amd64" : value == "aarch64" ? "arm64" : value;
    if (name.starts_with("job:")) host->facts.emplace(name.substr(4), value);
    if (name == "address") host->addresses.push_back(value);
    if (name == "keeper_unit") host->keeper_unit = true;
    if (name == "keeper_installed") host->keeper_installed = true;
    if (name == "has_data") host->has_data = true;
    if (name == "inspected") host->inspected = true;
    if (name == "data_deleted") host->data_deleted = true;
    if (name == "wal_open") host->wal_open = true;
    if (name == "mismatch") host->mismatch = value;
    if (name == "running") host->running = true;
    if (name == "supervised") host->supervised = true;
    if (name == "restored") host->restored = value;
    if (name == "staged") host->staged = value;
    if (name == "db_bytes") host->db_bytes = NumberOfFact(value);
    if (name == "free_bytes") host->free_bytes = NumberOfFact(value);
    if (name == "file") file = &host->files[value];
    if (name == "mode" && file != nullptr) {
      std::istringstream(value) >> std::oct >> file->mode >> file->user >> file->group;
    }
    if (name == "content" && file != nullptr) {
      std::optional<std::string> content = base::DecodeBase64(value);
      if (!content.has_value()) break;
      file->content = *std::move(content);
    }
    if (name != "end") continue;

    DropSuperseded(&host->files);
    return absl::OkStatus();
  }
  return absl::DataLossError("its response is cut short or garbled");
}

std::string PutScript(const std::vector<Put>& puts, const std::string& token) {
  std::string script = fmt::format(
      "{{\nold={}\n{}", Quote(token.empty() ? "" : std::string(restore::kOldDataPrefix) + token),
      kPutFunctions);
  for (const auto& [path, file, replace] : puts) {
    if (file.folder) {
      script += fmt::format("folder {} {:o} {}:{}\n", Quote(path), file.mode, Quote(file.user),
                            Quote(file.group));
    } else if (!file.link.empty()) {
      script += fmt::format("link {} {}\n", Quote(path), Quote(file.link));
    } else {
      script += fmt::format("put {} {} {:o} {}:{} '{}'\n", Quote(path),
                            replace ? "replace" : "keep", file.mode, Quote(file.user),
                            Quote(file.group), base::EncodeBase64(file.content));
    }
  }
  return script + "}\n";
}

std::string ReceiveScript(const std::string& path, uint32_t mode, const std::string& sha256) {
  return fmt::format("file={} mode={:o} sum={}", Quote(path), mode, Quote(sha256)) + R"sh(
mkdir -p "${file%/*}/"
new=${file%/*}/.${file##*/}.new
if ! why=$(umask 077; cat 2>&1 >"$new"); then rm -f "$new"; fail "cannot write $file: ${why##*: }"; fi
[ "$(sha256sum <"$new")" = "$sum  -" ] || { rm -f "$new"; fail "$file did not arrive whole"; }
chmod "$mode" "$new"
sync "$new"
mv -f "$new" "$file"
sync "${file%/*}/"
)sh";
}

std::string RoomScript(const std::vector<std::string>& paths) {
  std::string script = "for dir in";
  for (const std::string& path : paths) script += " " + Quote(path);
  return script + R"sh(; do
  while [ ! -d "$dir" ]; do dir=$(dirname "$dir"); done
  echo "$(stat -L -c %d "$dir") $(($(stat -f -c '%f * %S' "$dir")))"
done
)sh";
}

std::string HandOverScript(const std::string& path) {
  return "file=" + Quote(path) + R"sh(
folder=${file%/*}
mkdir -p -m 700 "${folder%/*}"
owner=$(stat -L -c %u:%g "${folder%/*}")
mkdir -p "$folder"
cat >"$folder/.new"
chown "$owner" "$folder" "$folder/.new"
sync "$folder/.new"
mv -f "$folder/.new" "$file"
)sh";
}

}  // namespace engine
