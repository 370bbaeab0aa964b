// What all services share. Made once at start, immutable afterwards; the parts are thread-safe by
// themselves.
#pragma once

#include <array>
#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "api/read_hooks.h"
#include "api/waiting_call.h"
#include "auth/options.h"
#include "base/clock.h"
#include "base/random.h"
#include "base/task_queue.h"
#include "member/errors.h"
#include "member/member.h"
#include "net/loop.h"
#include "rpc/call.h"
#include "rpc/message.h"
#include "rpc/server.h"

namespace space {
class Admission;
}

namespace api {

struct ApiOptions {
  std::string version = "3.7.3";
  uint64_t max_request_bytes = 1572864;
  uint64_t max_txn_ops = 128;
  // Of all streams together; one counts once more for each KiB of its keys.
  uint64_t max_watchers = 5'000'000;
  base::Duration watch_progress_interval = std::chrono::minutes(10);
  base::Duration warning_unary_duration = std::chrono::milliseconds(300);
  // Unsent bytes of one watch stream; beyond, its watchers wait and read on from the store.
  size_t watch_stream_bytes_max = 4 << 20;
  // Ranges of more keys than this are read by a helper (long_range.h).
  size_t inline_keys_max = 1000;
  // A client that takes nothing of a long answer for this long may lose it.
  base::Duration range_stall_max = std::chrono::minutes(1);
  // What long ranges built as a whole may hold together.
  uint64_t answer_bytes_max = 128 << 20;
  int helpers = 2;
  auth::Options auth;
  space::Admission* admission = nullptr;  // borrowed; null without autopilot
};

using TaskLane = base::TaskQueue;

// For what must not run on a loop: hashes, snapshots, defragmentation, cold ranges.
using HelperPool = TaskLane;

// A number of bytes that many buffers may hold together. Thread-safe; owned by a shared_ptr.
class ByteBudget : public std::enable_shared_from_this<ByteBudget> {
 public:
  explicit ByteBudget(uint64_t max) : left_(max) {}
  // An empty buffer with room for `bytes`, which count until its last holder lets go of it. Null
  // when that much is not left.
  std::shared_ptr<std::string> TryAllocate(uint64_t bytes);

 private:
  std::atomic<uint64_t> left_;
};

// Carries results of applied writes to the loops of their calls: collected per loop, and each loop
// is woken once a batch. Thread-safe.
class Answers final : public member::ResponseSink {
 public:
  explicit Answers(net::LoopPool& loops);
  // `task` runs on `loop`: together with the others of a batch if one is open and `loop` is one of
  // `loops`, else at once.
  void Deliver(net::Loop& loop, net::Task task);
  // A callback for any thread that has `respond` run, and destroyed, on `loop`.
  template <typename Result, typename Respond>
  absl::AnyInvocable<void(Result)> On(net::Loop& loop, Respond respond) {
    return [this, &loop, kept = std::move(respond)](Result result) mutable {
      Deliver(loop, [run = std::move(kept), value = std::move(result)]() mutable { run(value); });
    };
  }

  void BeginBatch() override { in_batch_.store(true); }
  void EndBatch() override;

 private:
  struct Bucket {
    std::mutex mutex;
    std::vector<net::Task> tasks;  // guarded by mutex
  };
  static void FlushBucket(Bucket& bucket, net::Loop& loop);
  net::LoopPool& loops_;
  std::vector<std::unique_ptr<Bucket>> buckets_;
  std::atomic<bool> in_batch_{false};
};

struct Context {
  member::Member& member;
  net::LoopPool& loops;
  HelperPool& helpers;
  HelperPool& peer_helpers;  // clients must not delay a corruption check
  HelperPool& disk_helpers;  // for what waits for a commit of the db, which must not delay reads
  HelperPool& page_helpers;  // for reads of few keys, which must not wait for long tasks
  Answers& answers;
  std::shared_ptr<ByteBudget> answer_bytes;
  std::shared_ptr<ReadHooks> read_hooks;
  const ApiOptions& options;
  const base::Clock& clock;
  base::Random& random;

  // Appends field 1 of a response: cluster, member, `revision` (left out when 0) and the present
  // term.
  void AppendHeader(std::string* out, int64_t revision) const;
  // A message that begins with that header.
  rpc::Message WithHeader(int64_t revision) const;
};

// Malformed protobuf, as grpc-go words it.
absl::Status UnmarshalError();

// Reads a protobuf message; false when it is malformed.
template <typename P>
bool Parse(std::string_view bytes, P* message) {
  return message->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

// Runs `work` on a helper and hands its result to `answer` on the call's loop, unless the call is
// over by then. Work whose client has given up is skipped. `answer` lives until it has run, so it
// is what keeps alive what `work` refers to.
template <typename Work, typename Answer>
void OnHelper(HelperPool& helpers, rpc::CallPtr call, Work work, Answer answer) {
  WaitingCall waiting(call->request_bytes());
  // The queue's length limits small ones, so a snapshot goes on while other calls wait for a
  // quorum.
  if (!waiting.admitted() && call->request_bytes() > WaitingCall::kSmallRequestBytes)
    return call->Finish(member::TooManyRequestsError());
  const bool posted = helpers.Post([call, counted = std::move(waiting), work = std::move(work),
                                    answer = std::move(answer)]() mutable {
    std::optional<decltype(work())> result;
    if (!call->abandoned()) result.emplace(work());
    net::Loop& loop = call->loop();
    loop.Post(
        [call = std::move(call), result = std::move(result), answer = std::move(answer)]() mutable {
          if (!call->done()) answer(call, *std::move(result));
        });
  });
  if (!posted) call->Finish(member::TooManyRequestsError());
}

// Registers a handler that wants the context. At start-up.
using UnaryHandler = void (*)(const Context&, rpc::CallPtr, std::string_view request);
void RegisterUnary(rpc::Server& server, const Context& context, std::string_view path,
                   UnaryHandler handler);

}  // namespace api
