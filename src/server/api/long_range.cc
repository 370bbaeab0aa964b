#include "api/long_range.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "api/access.h"
#include "api/scan_pacer.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/apply/txn.h"
#include "member/errors.h"
#include "mvcc/store.h"
#include "net/held_bytes.h"

namespace api {
namespace {

constexpr base::Duration kStallCheckPeriod = std::chrono::milliseconds(250);
// An answer up to this size is built whole.
constexpr uint64_t kWholeBytes = 1 << 20;
constexpr uint64_t kPieceBytes = 512 << 10;
// A piece is read while no more than this waits to be sent.
constexpr size_t kQueuedBytes = 256 << 10;
constexpr size_t kFirstKeys = 10;
constexpr size_t kKeysMax = 10000;

// One call; kept alive by whatever it waits for. What it holds between steps: the cursor with its
// pinned view, and a few bytes a key once the size had to be found out.
class LongRange : public std::enable_shared_from_this<LongRange> {
 public:
  LongRange(const Context& context, HelperPool& helpers, rpc::CallPtr call, std::string request)
      : context_(context),
        helpers_(helpers),
        call_(std::move(call)),
        request_(std::move(request)),
        pacer_(context) {}
  virtual ~LongRange() = default;
  LongRange(const LongRange&) = delete;
  LongRange& operator=(const LongRange&) = delete;

 protected:
  using Chunk = mvcc::RangeCursor::Chunk;

  // On the loop: what a step read. `kvs` may be moved from.
  virtual void Take(std::string* kvs, const Chunk& chunk) = 0;

  // As api::OnHelper; keeps this alive until `then` has run.
  template <typename Work, typename Then>
  void OnHelper(Work work, Then then) {
    api::OnHelper(helpers_, call_, std::move(work),
                  [self = shared_from_this(), then = std::move(then)](
                      const rpc::CallPtr&, auto result) mutable { then(std::move(result)); });
  }

  // Any thread.
  absl::Status CheckCaller() const {
    return CheckRead(context_, *call_, range_.query.key, range_.query.range_end);
  }

  // Reads the next piece as soon as there is room for it.
  void Next() {
    pacer_.AfterPause(call_->loop(), [self = shared_from_this()] { self->ReadPiece(); });
  }

  const Context& context_;
  HelperPool& helpers_;
  const rpc::CallPtr call_;
  const std::string request_;
  member::RangeView range_;  // views into request_
  std::unique_ptr<mvcc::RangeCursor> cursor_;
  size_t keys_ = kFirstKeys;

 private:
  void ReadPiece() {
    if (call_->done()) return;
    if (call_->queued_bytes() > kQueuedBytes) return WaitForRoom();
    struct Piece {
      std::string kvs;
      absl::StatusOr<Chunk> chunk = absl::UnknownError("not read");
    };
    OnHelper(
        [this] {
          Piece piece;
          if (keys_ == kKeysMax) piece.kvs.reserve(kPieceBytes + kPieceBytes / 8);
          pacer_.RunTurn([&] {
            piece.chunk = cursor_->Next(keys_, pacer_.TurnBytes(kPieceBytes), &piece.kvs);
          });
          return piece;
        },
        [this](Piece piece) {
          if (!piece.chunk.ok()) return call_->Finish(piece.chunk.status());
          keys_ = std::min(keys_ * 2, kKeysMax);
          Take(&piece.kvs, *piece.chunk);
        });
  }

  uint64_t DbBytes() const { return context_.member.backend().sizes().file_bytes; }

  // A client that takes nothing keeps the pages it may still read from being reused. That does harm
  // once the db has to grow, or a defragmentation has replaced the file.
  void WatchStall(uint64_t db_bytes, base::Duration pause) {
    stalled_ = call_->loop().RunAfter(pause, [weak = weak_from_this(), db_bytes] {
      // Gone with its call, whose end nobody else tells it.
      const auto self = weak.lock();
      if (self == nullptr) return;
      if (self->DbBytes() == db_bytes) return self->WatchStall(db_bytes, kStallCheckPeriod);
      self->stalled_ = {};
      self->call_->Finish(absl::StatusCode::kResourceExhausted,
                          "etcdserver: the client does not read the range response");
    });
  }

  void WaitForRoom() {
    WatchStall(DbBytes(), context_.options.range_stall_max);
    call_->NotifyWhenWritable(kQueuedBytes, [self = shared_from_this()] {
      self->call_->loop().Cancel(&self->stalled_);
      self->ReadPiece();
    });
  }

  ScanPacer pacer_;
  net::TimerId stalled_;
};

class InOneMessage final : public LongRange {
 public:
  using LongRange::LongRange;

  void Start() {
    if (!member::DecodeRange(request_, &range_)) return call_->Finish(UnmarshalError());
    if (const absl::Status status = CheckCaller(); !status.ok()) return call_->Finish(status);
    OnHelper([this] { return Plan(); },
             [this](absl::StatusOr<Planned> planned) { Send(std::move(planned)); });
  }

  void StartPlanned(std::unique_ptr<mvcc::RangeCursor> cursor, mvcc::RangeCursor::Size size) {
    OnHelper(
        [this, size, held = std::move(cursor)]() mutable { return Build(std::move(held), size); },
        [this](absl::StatusOr<Planned> planned) { Send(std::move(planned)); });
  }

 private:
  struct Planned {
    std::unique_ptr<mvcc::RangeCursor> cursor;
    mvcc::RangeResult result;
    uint64_t kvs_bytes = 0;
    std::shared_ptr<const std::string> whole;  // null when it is to go in parts
  };

  absl::StatusOr<Planned> Plan() {
    ASSIGN_OR_RETURN(std::unique_ptr<mvcc::RangeCursor> cursor,
                     mvcc::RangeCursor::Open(context_.member.store(), range_.query));
    ASSIGN_OR_RETURN(const mvcc::RangeCursor::Size size, cursor->Plan());
    RETURN_IF_ERROR(CheckCaller());
    return Build(std::move(cursor), size);
  }

  absl::StatusOr<Planned> Build(std::unique_ptr<mvcc::RangeCursor> cursor,
                                mvcc::RangeCursor::Size size) {
    Planned planned;
    planned.cursor = std::move(cursor);
    planned.kvs_bytes = size.bytes;
    planned.result.revision = planned.cursor->revision();
    planned.result.count = size.count;
    planned.result.more = size.more;
    if (size.bytes > kWholeBytes) return planned;
    std::shared_ptr<std::string> kvs = context_.answer_bytes->TryAllocate(size.bytes);
    if (kvs == nullptr) return planned;
    RETURN_IF_ERROR(planned.cursor->Next(SIZE_MAX, kWholeBytes + 1, kvs.get()).status());
    planned.whole = std::move(kvs);
    return planned;
  }

  void Send(absl::StatusOr<Planned> planned) {
    if (!planned.ok()) return call_->Finish(planned.status());
    if (planned->whole != nullptr) return Respond(planned->result, planned->whole);
    SendInParts(*std::move(planned));
  }

  void Respond(const mvcc::RangeResult& result, std::shared_ptr<const std::string> kvs) {
    rpc::Message message = context_.WithHeader(result.revision);
    message.AddShared(std::move(kvs));
    member::AppendRangeTail(result, message.bytes());
    call_->Respond(std::move(message));
  }

  void SendInParts(Planned planned) {
    // The gateway puts the parts together again. Half the limit leaves room for them as JSON.
    if (call_->local()) {
      if (!net::WaitingOutput::Within(net::held_bytes_max / 2)) {
        return call_->Finish(absl::StatusCode::kResourceExhausted,
                             "etcdserver: too many large responses wait for their clients; try "
                             "again, or read in pages");
      }
      in_gateway_.Set(planned.kvs_bytes);
    }
    cursor_ = std::move(planned.cursor);
    keys_ = kKeysMax;
    std::string header;
    context_.AppendHeader(&header, planned.result.revision);
    member::AppendRangeTail(planned.result, &tail_);
    call_->StartMessage(header.size() + planned.kvs_bytes + tail_.size());
    call_->SendPart(std::move(header));
    Next();
  }

  void Take(std::string* kvs, const Chunk& chunk) override {
    call_->SendPart(std::move(*kvs));
    if (!chunk.done) return Next();
    call_->SendPart(std::move(tail_));
    call_->Finish(absl::StatusCode::kOk, "");
  }

  std::string tail_;
  net::WaitingOutput in_gateway_;
};

class InMessages final : public LongRange {
 public:
  using LongRange::LongRange;

  void Start() {
    if (!member::DecodeRange(request_, &range_)) return call_->Finish(UnmarshalError());
    if (const absl::Status status = CheckCaller(); !status.ok()) return call_->Finish(status);
    auto cursor = mvcc::RangeCursor::Open(context_.member.store(), range_.query);
    if (const absl::Status status = CheckCaller(); !status.ok()) return call_->Finish(status);
    if (!cursor.ok()) return call_->Finish(cursor.status());
    cursor_ = *std::move(cursor);
    Next();
  }

 private:
  void Take(std::string* kvs, const Chunk& chunk) override {
    if (!chunk.done) {
      Send("", std::move(*kvs), "");
      return Next();
    }
    // The last message says of the whole what a plain range would.
    std::string header;
    context_.AppendHeader(&header, cursor_->revision());
    std::string tail;
    member::AppendRangeTail({.count = chunk.count, .more = chunk.more}, &tail);
    Send(header, std::move(*kvs), tail);
    call_->Finish(absl::StatusCode::kOk, "");
  }

  // A RangeStreamResponse with a RangeResponse in it.
  void Send(std::string_view header, std::string kvs, std::string_view tail) {
    rpc::Message message;
    base::wire::AppendTag(message.bytes(), 1, base::wire::Type::kBytes);
    base::wire::AppendVarint(message.bytes(), header.size() + kvs.size() + tail.size());
    message.bytes()->append(header);
    message.AddShared(std::make_shared<const std::string>(std::move(kvs)));
    message.bytes()->append(tail);
    call_->Send(std::move(message));
  }
};

}  // namespace

void AnswerLongRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                     std::string request) {
  std::make_shared<InOneMessage>(context, helpers, std::move(call), std::move(request))->Start();
}

void AnswerPlannedRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                        std::unique_ptr<mvcc::RangeCursor> cursor, mvcc::RangeCursor::Size size) {
  net::Loop& loop = call->loop();
  const bool local = call->local();
  auto start = [&context, &helpers, size, caller = std::move(call),
                planned = std::move(cursor)]() mutable {
    if (caller->done()) return;
    std::make_shared<InOneMessage>(context, helpers, std::move(caller), "")
        ->StartPlanned(std::move(planned), size);
  };
  if (!local) return start();
  // An HTTP/1.1 client gives up by closing, which the loop sees in the turn after the request's. A
  // task that another task posts runs after that.
  loop.Post([&loop, later = std::move(start)]() mutable { loop.Post(std::move(later)); });
}

void StreamRange(const Context& context, HelperPool& helpers, rpc::CallPtr call,
                 std::string request) {
  std::make_shared<InMessages>(context, helpers, std::move(call), std::move(request))->Start();
}

}  // namespace api
