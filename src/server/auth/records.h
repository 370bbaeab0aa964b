// Users and roles, and their records in the buckets authUsers and authRoles: the messages User and
// Role of proto/auth.proto. They are coded by hand because etcd 3.6 stores names that are not
// UTF-8, which the protobuf library refuses. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace auth {

// The name of the user that must exist while auth is on, and of the role that may do everything.
inline constexpr std::string_view kRoot = "root";
// A name is a key in the db file.
inline constexpr size_t kNameBytesMax = 32768;
// As a range_end: no upper bound.
inline constexpr std::string_view kOpenEnd("\0", 1);

struct User {
  std::string name;
  std::string password_hash;
  std::vector<std::string> roles;  // sorted
  bool has_options = true;         // false in records from before etcd 3.4
  bool no_password = false;

  bool HasRole(std::string_view role) const;
};

struct Permission {
  // Holds any number that was sent; others than these grant nothing.
  enum class Type : int32_t { kRead, kWrite, kReadWrite };
  Type type = Type::kRead;
  std::string key;
  std::string range_end;  // empty: the key alone
};

struct Role {
  std::string name;
  std::vector<Permission> permissions;  // sorted by key
};

std::string EncodeUser(const User& user);
std::string EncodePermission(const Permission& permission);
std::string EncodeRole(const Role& role);
std::optional<User> DecodeUser(std::string_view bytes);
std::optional<Role> DecodeRole(std::string_view bytes);

}  // namespace auth
