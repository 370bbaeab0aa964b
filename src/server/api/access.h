// Who a caller is and what it may do. Every check passes while auth is off. Thread-safe unless
// said. Writes are checked again when they are applied: member/apply/permissions.h.
#pragma once

#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/context.h"
#include "auth/crypto_pool.h"
#include "auth/identity.h"
#include "member/views.h"
#include "rpc/call.h"

namespace auth {
struct Account;
}

namespace api {

// As sent, in metadata "token" or else "authorization".
std::optional<std::string_view> TokenOf(const rpc::Call& call);

// The user of the call's token, or without a token that of its certificate, or anonymous. Fails
// only for an invalid token.
absl::StatusOr<auth::Identity> Identify(const Context& context, const rpc::Call& call);

absl::Status CheckAdmin(const Context& context, const rpc::Call& call);
// For a request that a peer passes on. An empty token is none.
absl::Status CheckAdminToken(const Context& context, std::string_view token);

// A read is checked after its linearizable wait, and again once its revision is fixed: what it
// returns may have been written after the caller lost the right to read it.
absl::Status CheckRead(const Context& context, const rpc::Call& call, std::string_view key,
                       std::string_view range_end = {});
absl::Status CheckRead(const Context& context, const rpc::Call& call, const member::TxnView& txn);
// Returns the caller's account, or null while auth is off. A running watch is judged by that, so it
// outlives its token.
absl::StatusOr<std::shared_ptr<const auth::Account>> CheckWatch(const Context& context,
                                                                const rpc::Call& call,
                                                                std::string_view key,
                                                                std::string_view range_end);
// The keys of a lease, as the leader has listed them: a repeated protobuf field.
absl::Status CheckLeaseKeys(const Context& context, const rpc::Call& call,
                            std::string_view encoded_keys);

// Stands in front of all handlers, and lets a request pass only if its caller meets the method's
// rule. A method without a rule is for the root role only.
class Gate {
 public:
  // After all methods are registered.
  Gate(const Context& context, const rpc::Server& server);

  // As rpc::ServerOptions::admit. Loop thread.
  bool Admit(rpc::Call& call, std::string_view request) {
    return !context_.member.auth().enabled() || AdmitWithAuth(call, request);
  }
  // Calls that wait for their token to be verified get no response any more.
  void Stop() { signatures_.Stop(); }

  enum class Rule : uint8_t;  // internal

 private:
  bool AdmitWithAuth(rpc::Call& call, std::string_view request);
  bool AdmitJwt(rpc::Call& call, std::string_view token, std::string_view request);
  bool Enforce(rpc::Call& call, std::string_view request) const;

  const Context& context_;
  std::vector<Rule> rules_;      // by method index
  auth::CryptoPool signatures_;  // not the passwords' pool: a first request waits for no login
};

}  // namespace api
