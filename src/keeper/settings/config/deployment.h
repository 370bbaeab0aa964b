// The files with which the kubelet or systemd runs the daemon of a configuration. Pure functions,
// thread-safe.
#pragma once

#include <string>
#include <vector>

#include "config/config.h"
#include "config/kubeadm.h"

namespace config {

// The folder that a pod or unit gets for a file store: if it can be, the one above its mount point.
// One that gets the store itself keeps that file system when the host unmounts it.
std::string FolderToExpose(const Store& store);

// deploy/keeper/engram-keeper.yaml, with every path of `config` mounted where the host has it.
// `path` is the configuration's file, and `ca_bundle` the host's CA certificates, if it has any.
std::string StaticPodText(const Config& config, const std::string& path, const std::string& image,
                          const ControlPlane& plane, const std::string& ca_bundle);

// A drop-in for deploy/keeper/engram-keeper.service. `program` is the path of engram-keeper.
std::string UnitDropInText(const Config& config, const std::string& path,
                           const std::string& program);

}  // namespace config
