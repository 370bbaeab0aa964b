// A channel without TLS that can be dropped at any moment. Thread-safe.
//
// gRPC 1.51 never closes a connection whose channel was destroyed before the server's first frame
// arrived, so each pause of a member would cost a daemon a descriptor. It does cancel a TLS
// handshake, which is where such a member stops a secure channel.
#pragma once

#include <grpcpp/channel.h>
#include <grpcpp/support/channel_arguments.h>

#include <memory>
#include <string>

namespace client {

std::shared_ptr<grpc::Channel> NewPlaintextChannel(const std::string& target,
                                                   grpc::ChannelArguments arguments);

}  // namespace client
