// The engine's words for hosts, their files and their members, which a recovery uses throughout.
#pragma once

#include "engine/compare.h"
#include "engine/edit.h"
#include "engine/files.h"
#include "engine/fleet.h"
#include "engine/remote.h"
#include "engine/scripts.h"

namespace recover {

using engine::Agreement;
using engine::ApiServer;
using engine::CompareData;
using engine::CompareDigests;
using engine::ContentOf;
using engine::Digest;
using engine::DocumentText;
using engine::DropProviderId;
using engine::File;
using engine::FileSet;
using engine::FilesOfTar;
using engine::FleetOptions;
using engine::HandOverScript;
using engine::HeldPath;
using engine::HostOf;
using engine::InParallel;
using engine::IsKubeletArguments;
using engine::kCopyTimeout;
using engine::kDefaultSsh;
using engine::KeeperConfigOf;
using engine::kKeeperDropIn;
using engine::kKubeletConfig;
using engine::kKubeletFlags;
using engine::kRunInput;
using engine::kUnitDropIns;
using engine::kUnitSettings;
using engine::MemberClient;
using engine::MemberPrologue;
using engine::Move;
using engine::NeededPaths;
using engine::NodeNameOverride;
using engine::ParseDocument;
using engine::Put;
using engine::PutScript;
using engine::Quote;
using engine::Readdress;
using engine::Remote;
using engine::Renames;
using engine::Renewed;
using engine::Response;
using engine::RunningPath;
using engine::SameUrls;
using engine::SecretFilesOf;
using engine::Service;
using engine::Setup;
using engine::SetupOf;
using engine::TarOf;
using engine::Transfer;
using engine::Tunnel;
using engine::WithAddresses;
using engine::WithExtraArgumentsOf;
using engine::WithFlags;

}  // namespace recover
