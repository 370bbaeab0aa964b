// A switch that was cut off must learn from the hosts alone which member it was moving, and a
// unit's settings do not say which program runs. These are the facts of a host that say so. Pure
// functions, thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "bundle/static_pods.h"
#include "engine/survey.h"
#include "switchover/server.h"

namespace switchover {

// Has what puts a member back, from before its first change until it is proven or put back.
inline constexpr char kMoveFolder[] = "/var/lib/engram-recovery/switch";
// Makes Engram's unit run etcd. Its name sorts last.
inline constexpr char kEtcdDropIn[] = "/etc/systemd/system/engram.service.d/zz-etcd.conf";
// What the unit runs after an installation from the tarball: a link.
inline constexpr char kServerLink[] = "/usr/local/bin/engram";

// For Where::facts; it includes those of `provision`. The functions below need them.
std::string FactsScript();

// While a move of its member is unfinished: the version of etcd that it had before.
std::optional<Version> MovingFrom(const engine::Node& node);

struct Program {
  std::string path;
  Server server;
};
// What Engram's unit runs without kEtcdDropIn. Nothing if that is not plainly `engram`.
std::optional<Program> UnitProgram(const engine::Node& node);
// Whether that is kServerLink, and a link. Other programs belong to a package manager.
bool UnitRunsLink(const engine::Node& node);
// The server of this release among those that were unpacked in /opt.
std::optional<Program> UnpackedServer(const engine::Node& node, const std::string& release);
// `etcd` on its PATH, unless that is Engram under etcd's name.
std::optional<Program> InstalledEtcd(const engine::Node& node);

// By its manifest, or its unit's settings.
bundle::StaticPod ServerFlagsOf(const engine::Node& node);

}  // namespace switchover
