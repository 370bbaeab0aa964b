// etcd's auth errors, which clients compare literally. Pure functions, thread-safe.
#pragma once

#include "absl/status/status.h"

namespace auth {

#define ENGRAM_ERROR(name, code, text) \
  inline absl::Status name() { return absl::Status(absl::StatusCode::code, text); }

ENGRAM_ERROR(NoRootUserError, kFailedPrecondition, "etcdserver: root user does not exist")
ENGRAM_ERROR(NoRootRoleError, kFailedPrecondition, "etcdserver: root user does not have root role")
ENGRAM_ERROR(UserExistsError, kFailedPrecondition, "etcdserver: user name already exists")
ENGRAM_ERROR(UserEmptyError, kInvalidArgument, "etcdserver: user name is empty")
ENGRAM_ERROR(UserNotFoundError, kFailedPrecondition, "etcdserver: user name not found")
ENGRAM_ERROR(RoleExistsError, kFailedPrecondition, "etcdserver: role name already exists")
ENGRAM_ERROR(RoleEmptyError, kInvalidArgument, "etcdserver: role name is empty")
ENGRAM_ERROR(RoleNotFoundError, kFailedPrecondition, "etcdserver: role name not found")
ENGRAM_ERROR(RoleNotGrantedError, kFailedPrecondition,
             "etcdserver: role is not granted to the user")
ENGRAM_ERROR(PermissionNotGivenError, kInvalidArgument, "etcdserver: permission not given")
ENGRAM_ERROR(PermissionNotGrantedError, kFailedPrecondition,
             "etcdserver: permission is not granted to the role")
ENGRAM_ERROR(PermissionDeniedError, kPermissionDenied, "etcdserver: permission denied")
ENGRAM_ERROR(AuthFailedError, kInvalidArgument,
             "etcdserver: authentication failed, invalid user ID or password")
ENGRAM_ERROR(NotEnabledError, kFailedPrecondition, "etcdserver: authentication is not enabled")
ENGRAM_ERROR(InvalidTokenError, kUnauthenticated, "etcdserver: invalid auth token")
ENGRAM_ERROR(InvalidManagementError, kInvalidArgument, "etcdserver: invalid auth management")
ENGRAM_ERROR(OldRevisionError, kInvalidArgument, "etcdserver: revision of auth store is old")
// Also etcd's error for a hashedPassword that is not base64.
ENGRAM_ERROR(NoPasswordUserError, kUnknown,
             "auth: authentication failed, password was given for no password user")
ENGRAM_ERROR(VerifyOnlyError, kUnknown, "auth: token signing attempted with verify-only key")
ENGRAM_ERROR(PasswordTooLongError, kUnknown, "bcrypt: password length exceeds 72 bytes")

// Not etcd's.
ENGRAM_ERROR(NameTooLongError, kInvalidArgument,
             "etcdserver: user or role name is longer than 32768 bytes")
ENGRAM_ERROR(PasswordHasNulError, kInvalidArgument, "etcdserver: password contains a NUL byte")

#undef ENGRAM_ERROR

}  // namespace auth
