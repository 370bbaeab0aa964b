// Hosts of a control plane often reach no registry and no package mirror, so a job brings them the
// programs and the image from the operator's machine. Pure functions, thread-safe.
//
// A release is unpacked in /opt/engram-VERSION-CHECKSUM. /opt/engram then links to that folder, and
// /usr/local/bin to its programs. The link /usr/local/bin/engram keeps leading to the release that
// it led to, so that a member under systemd is not upgraded by its next restart.
#pragma once

#include <span>
#include <string>

#include "absl/status/statusor.h"
#include "engine/plan.h"
#include "engine/survey.h"
#include "provision/facts.h"
#include "provision/release.h"

namespace provision {

std::string ProgramsFolder(const Tarball& tarball);

// FailedPrecondition if the release has none for the node's processor.
absl::StatusOr<Tarball> TarballFor(const Release& release, const engine::Node& node);

// Exactly these, by their checksum.
bool HasPrograms(const engine::Node& node, const Tarball& tarball);
// By its name, and by its digest if it has one.
bool HasImage(const engine::Node& node, const Image& image);

// Each adds one step and its room to the plan, for those nodes that lack the thing. An error is a
// FailedPrecondition that begins with the node. Add the image first: one that cannot be pulled
// then ends the job before anything has changed.
absl::Status BringImage(const Image& image, std::span<const engine::Node> nodes,
                        engine::Plan* plan);
// The restart of a keeper that systemd runs is due afterwards.
absl::Status BringPrograms(const Release& release, std::span<const engine::Node> nodes,
                           engine::Plan* plan);

// For a host that has the programs, and no engram-keeper.service.
engine::Script InstallKeeperUnit();

}  // namespace provision
