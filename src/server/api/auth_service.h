// etcdserverpb.Auth. Every request goes through the log, and is checked when it is applied.
// Passwords are hashed and compared before that, on a pool of their own; only hashes are proposed.
#pragma once

#include "api/context.h"
#include "auth/crypto_pool.h"
#include "rpc/server.h"

namespace api {

class AuthService {
 public:
  // Registers its methods. `context` outlives it.
  AuthService(rpc::Server& server, const Context& context);
  // Calls that wait for a password to be hashed get no response any more.
  void Stop() { passwords_.Stop(); }

 private:
  auth::CryptoPool passwords_;
};

}  // namespace api
