#include "auth/records.h"

#include <algorithm>
#include <utility>

#include "base/wire.h"

namespace auth {
namespace {

namespace wire = base::wire;

std::optional<Permission> DecodePermission(std::string_view bytes) {
  Permission permission;
  wire::Reader r(bytes);
  while (r.Next()) {
    if (r.field() == 1) permission.type = static_cast<Permission::Type>(r.varint());
    if (r.field() == 2) permission.key = r.bytes();
    if (r.field() == 3) permission.range_end = r.bytes();
  }
  if (!r.ok()) return std::nullopt;
  return permission;
}

}  // namespace

bool User::HasRole(std::string_view role) const {
  return std::find(roles.begin(), roles.end(), role) != roles.end();
}

std::string EncodeUser(const User& user) {
  std::string out;
  wire::AppendNonEmpty(&out, 1, user.name);
  wire::AppendNonEmpty(&out, 2, user.password_hash);
  for (const std::string& role : user.roles) wire::AppendBytes(&out, 3, role);
  if (user.has_options) wire::AppendBytes(&out, 4, user.no_password ? "\x08\x01" : "");
  return out;
}

std::string EncodePermission(const Permission& permission) {
  std::string out;
  wire::AppendNonZero(&out, 1, static_cast<uint64_t>(static_cast<int64_t>(permission.type)));
  wire::AppendNonEmpty(&out, 2, permission.key);
  wire::AppendNonEmpty(&out, 3, permission.range_end);
  return out;
}

std::string EncodeRole(const Role& role) {
  std::string out;
  wire::AppendNonEmpty(&out, 1, role.name);
  for (const Permission& permission : role.permissions)
    wire::AppendBytes(&out, 2, EncodePermission(permission));
  return out;
}

std::optional<User> DecodeUser(std::string_view bytes) {
  User user{.has_options = false};
  wire::Reader r(bytes);
  while (r.Next()) {
    if (r.field() == 1) user.name = r.bytes();
    if (r.field() == 2) user.password_hash = r.bytes();
    if (r.field() == 3) user.roles.emplace_back(r.bytes());
    if (r.field() != 4) continue;
    user.has_options = true;
    wire::Reader options(r.bytes());
    while (options.Next()) {
      if (options.field() == 1) user.no_password = options.varint() != 0;
    }
    if (!options.ok()) return std::nullopt;
  }
  if (!r.ok()) return std::nullopt;
  return user;
}

std::optional<Role> DecodeRole(std::string_view bytes) {
  Role role;
  wire::Reader r(bytes);
  while (r.Next()) {
    if (r.field() == 1) role.name = r.bytes();
    if (r.field() != 2) continue;
    auto permission = DecodePermission(r.bytes());
    if (!permission) return std::nullopt;
    role.permissions.push_back(*std::move(permission));
  }
  if (!r.ok()) return std::nullopt;
  return role;
}

}  // namespace auth
