// The files with which the kubelet or systemd runs the daemon of a configuration. Pure functions,
// thread-safe.
#pragma once

#include <string>
#include <vector>

#include "config/config.h"
#include "config/kubeadm.h"

namespace config {

// Whether the pod mounts the folder above the store's mount point. A pod that mounts the store
// itself keeps that file system when the host unmounts it.
bool PodFollowsRemounts(const Store& store);

// deploy/keeper/engram-keeper.yaml, with every path of `config` mounted where the host has it.
// `path` is the configuration's file.
std::string StaticPodText(const Config& config, const std::string& path, const std::string& image,
                          const ControlPlane& plane);

// A drop-in for deploy/keeper/engram-keeper.service. `program` is the path of engram-keeper.
std::string UnitDropInText(const Config& config, const std::string& path,
                           const std::string& program);

}  // namespace config
