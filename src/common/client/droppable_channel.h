// A channel that can be dropped at any moment. Thread-safe.
//
// gRPC 1.51 never closes a connection whose channel was destroyed before the server's first frame
// arrived, so each pause of a member would cost a daemon a descriptor. This channel shuts its
// socket down with the last copy of the pointer, so each call must hold one.
#pragma once

#include <grpcpp/channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/channel_arguments.h>

#include <memory>
#include <string>

namespace client {

std::shared_ptr<grpc::Channel> NewDroppableChannel(
    const std::string& target, const std::shared_ptr<grpc::ChannelCredentials>& credentials,
    grpc::ChannelArguments arguments);

}  // namespace client
