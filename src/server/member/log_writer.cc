#include "member/log_writer.h"

#include <iterator>
#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace member {
namespace {

// More are worth a wake-up: network, WAL and store then work in parallel.
constexpr size_t kEntriesSyncedInlineMax = 16;

template <typename T>
void MoveToEnd(std::vector<T>& from, std::vector<T>* to) {
  to->insert(to->end(), std::make_move_iterator(from.begin()), std::make_move_iterator(from.end()));
}

// False if `later` replaces entries of `earlier`.
bool Continues(const LogAppend& earlier, const LogAppend& later) {
  return earlier.entries.empty() || later.entries.empty() ||
         later.entries.front().index == earlier.entries.back().index + 1;
}

}  // namespace

void LogWriter::Append(LogAppend append) {
  CHECK(append.must_sync || append.entries.empty());
  queued_entries_ += append.entries.size();
  queued_bytes_ += append.responses.size() * sizeof(raft::Message);
  for (const raft::Entry& entry : append.entries) queued_bytes_ += sizeof entry + entry.data.size();
  if (queue_.empty() || queue_.back().work != nullptr || !Continues(queue_.back().append, append))
    return queue_.push_back({.append = std::move(append)});

  LogAppend& last = queue_.back().append;
  MoveToEnd(append.entries, &last.entries);
  MoveToEnd(append.responses, &last.responses);
  if (!append.state.empty()) last.state = append.state;
  last.must_sync = last.must_sync || append.must_sync;
}

void LogWriter::Run(absl::AnyInvocable<absl::Status(wal::Log&)> work, base::Executor::Task then) {
  queue_.push_back({.work = std::move(work), .then = std::move(then)});
}

void LogWriter::Flush() {
  if (writing() || queue_.empty() || parts_.status.failed) return;
  const base::Duration now = parts_.clock.Monotonic();
  if (queued_entries_ > 0 && now < pacer_.next()) {
    if (std::exchange(awaits_pacer_, true)) return;
    parts_.observer.OnSyncPaced();
    return parts_.raft.PostAt(pacer_.next(), [this] { awaits_pacer_ = false; });
  }
  batch_.swap(queue_);
  batch_begun_ = now;
  const uint64_t bytes = std::exchange(queued_bytes_, 0);
  const size_t entries = std::exchange(queued_entries_, 0);

  const bool only_append = batch_.size() == 1 && batch_.front().work == nullptr;
  if (only_append && !batch_.front().append.must_sync) {
    if (const absl::Status kept = Perform(batch_.front()); !kept.ok()) return parts_.on_fatal(kept);
    return EndBatch();
  }
  parts_.raft.PostWrite([this, entries, bytes] { WriteBatch(entries, bytes); },
                        only_append && entries <= kEntriesSyncedInlineMax);
}

void LogWriter::WriteBatch(size_t entries, uint64_t bytes) {
  for (Write& write : batch_) {
    if (parts_.status.failed) return;
    if (const absl::Status saved = Perform(write); !saved.ok()) return parts_.on_fatal(saved);
  }
  parts_.raft.PostAndRun([this, entries, bytes] {
    last_wait_ = Wait(parts_.clock.Monotonic());
    pacer_.OnSync(batch_begun_, batch_begun_ + last_wait_, entries, bytes);
    EndBatch();
  });
}

absl::Status LogWriter::Perform(Write& write) {
  write.done = true;
  if (write.work != nullptr) return write.work(parts_.log);

  const LogAppend& append = write.append;
  views_.clear();
  for (const raft::Entry& entry : append.entries) {
    views_.push_back({.term = entry.term,
                      .index = entry.index,
                      .type = static_cast<uint32_t>(entry.type),
                      .data = entry.data.view()});
  }
  std::optional<wal::HardState> state;
  if (!append.state.empty()) {
    state = wal::HardState{
        .term = append.state.term, .vote = append.state.vote, .commit = append.state.commit};
  }
  if (!append.must_sync) return parts_.log.Save({}, state, /*sync=*/false);

  const base::Duration begun = parts_.clock.Monotonic();
  RETURN_IF_ERROR(parts_.log.Save(views_, state, /*sync=*/true));
  const base::Duration took = parts_.clock.Monotonic() - begun;
  write.sync_took = took;
  parts_.status.wal_bytes.store(parts_.log.written_bytes(), std::memory_order_relaxed);
  parts_.observer.OnFsync(took);
  return absl::OkStatus();
}

void LogWriter::EndBatch() {
  for (Write& write : batch_) {
    CHECK(write.done);
    if (parts_.status.failed) return;
    if (write.work == nullptr) on_written_(std::move(write.append), write.sync_took);
    if (write.then != nullptr) write.then();
  }
  batch_.clear();
}

base::Duration LogWriter::Wait(base::Duration now) const {
  return writing() ? now - batch_begun_ : base::Duration{};
}

bool LogWriter::full() const { return queued_bytes_ > parts_.queued_bytes_max; }

absl::Status LogWriter::Finish() {
  if (parts_.status.failed) return absl::OkStatus();
  for (std::vector<Write>* writes : {&batch_, &queue_}) {
    for (Write& write : *writes) {
      if (!write.done) RETURN_IF_ERROR(Perform(write));
    }
  }
  return absl::OkStatus();
}

}  // namespace member
