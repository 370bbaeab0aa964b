// The encoding of a request that all members read alike. etcd 3.6 has another protobuf parser than
// 3.7 and Engram: it replaces a oneof's message that comes twice where they merge it, takes a
// range_end that is present and empty for the end of the key space, and panics on a known field
// with another wire type. Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace google::protobuf {
class Descriptor;
}

namespace member {

// Whether `bytes` are what a protobuf library writes for a message of `type`, in any order of the
// fields: only known fields with their own wire types, none twice unless it is repeated, one member
// of each oneof, no default values and no padded varints.
bool IsCanonical(const google::protobuf::Descriptor& type, std::string_view bytes);

// The canonical bytes that mean what `bytes` mean to etcd 3.7. Requires ParsesInGo(type, bytes),
// and a type whose fields are varints, bytes or messages, none of them packed.
std::string Canonical(const google::protobuf::Descriptor& type, std::string_view bytes);

}  // namespace member
