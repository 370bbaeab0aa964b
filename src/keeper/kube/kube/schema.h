// The fields of Kubernetes' built-in kinds, read once from schema_table.inc. Internal to this
// folder; immutable, thread-safe.
//
// The table has three kinds of lines:
//
//   resource GROUP PLURAL SINGULAR KIND namespaced|cluster SHORT_NAME...    ("-": the core group)
//   message PACKAGE.NAME [API_VERSION]                                      (kinds have a version)
//   NUMBER JSON_NAME SHAPE+OMIT TYPE                                        ("-": inlined)
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "kube/names.h"

namespace kube::schema {

enum class Shape : char { kValue = 'v', kPointer = 'p', kList = 'l', kMap = 'm' };
// When Go leaves a field out of its JSON.
enum class Omit : char { kNever = 'n', kEmpty = 'e', kZero = 'z' };
enum class Type {
  kString,
  kBytes,
  kBool,
  kInt32,
  kInt64,
  kDouble,
  kTime,
  kMicroTime,
  kQuantity,
  kIntOrString,
  kJson,     // a message whose field 1 is JSON or CBOR
  kStrings,  // a message whose field 1 is a list of strings
  kMessage,
};

struct Message;

struct Field {
  uint32_t number = 0;
  std::string_view name;
  Shape shape = Shape::kValue;
  Omit omit = Omit::kNever;
  Type type = Type::kMessage;
  const Message* message = nullptr;  // for Type::kMessage

  bool inlined() const { return name == "-"; }
};

struct Message {
  // The unions of a CRD's schema are a message in protobuf and one of its fields in JSON.
  enum class Union { kNone, kSchemaOrBool, kSchemaOrList };

  std::string_view name;
  Union one_of = Union::kNone;
  std::vector<Field> fields;
};

// nullptr if the table lacks the kind.
const Message* FindKind(std::string_view api_version, std::string_view kind);
// What every stored kind has in common: its metadata.
const Message& AnyKind();
const std::vector<Resource>& BuiltinResources();

}  // namespace kube::schema
