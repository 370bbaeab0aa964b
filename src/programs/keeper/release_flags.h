// The flags by which a job on hosts finds the programs and the image that it brings them.
#pragma once

#include "commands.h"

namespace keeper {

inline constexpr FlagSpec kFromFlag = {
    .name = "from",
    .default_value = ".",
    .help = "the folder with the release's tarball and image archive"};
inline constexpr FlagSpec kImageFlag = {
    .name = "image", .help = "an image in a registry, which the nodes pull instead of the archive"};

}  // namespace keeper
