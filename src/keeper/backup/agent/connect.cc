#include "agent/connect.h"

#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"
#include "repository/store_setup.h"
#include "text/utf16.h"
#include "vault/key_text.h"
#include "vault/secret.h"

namespace agent {
namespace {

constexpr base::Duration kDialTimeout = std::chrono::seconds(5);

}  // namespace

absl::StatusOr<std::unique_ptr<capture::Cluster>> OpenCluster(repository::Environment env,
                                                              const config::Cluster& cluster) {
  client::Options options;
  options.endpoints = cluster.endpoints;
  options.tls.ca_file = cluster.tls.ca_file;
  options.tls.cert_file = cluster.tls.cert_file;
  options.tls.key_file = cluster.tls.key_file;
  options.dial_timeout = kDialTimeout;
  options.keepalive_time = std::chrono::seconds(10);
  options.keepalive_timeout = std::chrono::seconds(10);
  if (env.backends != nullptr) {
    return capture::Cluster::Open(std::move(options), {}, env.backends->network());
  }
  if (!cluster.user.has_value()) return capture::Cluster::Open(std::move(options));

  options.user = cluster.user->name;
  ASSIGN_OR_RETURN(const vault::Secret saved,
                   repository::ReadSecretOf(env, cluster.user->password));
  const vault::Secret utf8 = vault::AsUtf8(saved.view());
  const std::string_view bare = vault::Unquoted(vault::Trimmed(utf8.view()));
  // A password that is renewed is read in the form that worked for this one.
  const auto reader = [env, secret = cluster.user->password](bool as_saved) {
    return [env, secret, as_saved]() -> absl::StatusOr<std::string> {
      ASSIGN_OR_RETURN(const vault::Secret renewed, repository::ReadSecretOf(env, secret));
      if (as_saved) return std::string(renewed.view());
      return std::string(vault::Unquoted(vault::Trimmed(vault::AsUtf8(renewed.view()).view())));
    };
  };
  // Blanks and quotes may belong to the password or to the editor: only the cluster can tell.
  if (bare != saved.view() && !text::IsUtf16(saved.view())) {
    options.password = saved.view();
    auto opened = capture::Cluster::Open(options, reader(/*as_saved=*/true));
    if (!absl::IsInvalidArgument(opened.status())) return opened;
  }
  options.password = bare;
  return capture::Cluster::Open(std::move(options), reader(/*as_saved=*/false));
}

absl::Status ProbeSnapshot(client::Client& client) {
  ASSIGN_OR_RETURN(const auto stream,
                   client.OpenServerStream(client::kSnapshotMethod, etcdserverpb::SnapshotRequest(),
                                           {.timeout = kDialTimeout}));
  etcdserverpb::SnapshotResponse piece;
  if (stream->Read(&piece, kDialTimeout) == client::Stream::ReadResult::kMessage) {
    return absl::OkStatus();
  }
  stream->Cancel();
  const absl::Status status = stream->Finish();
  if (absl::IsPermissionDenied(status)) {
    return base::Annotate(status, "the user needs the root role to take snapshots");
  }
  return status.ok() ? absl::UnavailableError("no snapshot came") : status;
}

}  // namespace agent
