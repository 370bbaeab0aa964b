// Ranges that may be long: read by helper threads, a piece at a time as the client takes them, so
// that many large or slow reads do not fill the memory. Called on the call's loop, after the
// request was checked and, unless it is serializable, confirmed to be linearizable.
#pragma once

#include <memory>
#include <string>

#include "api/context.h"
#include "mvcc/store.h"
#include "rpc/call.h"

namespace api {

// KV.Range: one message, as clients expect. Built whole where it is small and there is room for it
// (Context::answer_bytes); otherwise its size is found out first, and its parts follow.
void AnswerLongRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                     std::string request);

// The same for a range whose cursor has its plan already, and whose caller may read it.
void AnswerPlannedRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                        std::unique_ptr<mvcc::RangeCursor> cursor, mvcc::RangeCursor::Size size);

// KV.RangeStream: many messages, the first ones small.
void StreamRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                 std::string request);

}  // namespace api
