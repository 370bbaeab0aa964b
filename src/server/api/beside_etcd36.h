// Txns while the cluster may have members of etcd 3.6, which applies some of them differently:
//
// - Members other than the proposer drop the top-level ranges first, so they apply a txn that the
//   others refuse for a range's revision or permission.
// - Early patch releases check no permissions within nested txns, nor those for a put's lease and
//   prev_kv. Nor do they count nested puts under a NOSPACE alarm.
//
// docs/decisions/0027 says what is done about each. Loop thread.
#pragma once

#include <string_view>

#include "api/context.h"
#include "member/views.h"
#include "rpc/call.h"

namespace api {

// Whether members of this cluster could disagree about `txn`, which writes.
bool MayDifferOnEtcd36(const Context& context, const rpc::Call& call, const member::TxnView& txn);

// ProposeFor, for such a txn.
void ProposeBesideEtcd36(const Context& context, const rpc::CallPtr& call,
                         std::string_view request);

}  // namespace api
