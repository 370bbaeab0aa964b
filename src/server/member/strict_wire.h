// Whether etcd can parse a message. A client's bytes mostly enter the raft log unchanged, and an
// etcd member panics on an entry that it cannot parse, again at every restart. base::wire::Reader
// and the C++ protobuf library both accept more than Go's does; they must, to read existing logs.
// Pure function, thread-safe.
#pragma once

#include <string_view>

namespace google::protobuf {
class Descriptor;
}

namespace member {

// Whether google.golang.org/protobuf parses `bytes` as a message of `type`: varints fit 64 bits,
// field numbers and wire types are valid, groups are balanced, strings are UTF-8, and messages and
// groups each nest at most 10,000 deep. Packed fields are not looked into; no request has one.
bool ParsesInGo(const google::protobuf::Descriptor& type, std::string_view bytes);

}  // namespace member
