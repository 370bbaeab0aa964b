#include "stores/read_ahead.h"

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "stores/stall_timeouts.h"

namespace stores {
namespace {

constexpr uint64_t kSuccessesToWiden = 32;

// Any other error may be stale, or concern another part of a request.
bool IsOfTheStore(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status);
}

}  // namespace

ReadAhead::ReadAhead(std::shared_ptr<Store> store, const base::Clock& clock,
                     base::Duration patience)
    : Decorator(std::move(store)),
      clock_(clock),
      threads_max_(inner().traits().parallel_calls),
      patience_(threads_max_ > 1 ? patience : base::Duration(0)) {}

ReadAhead::~ReadAhead() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  queued_.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

void ReadAhead::ExpectObject(const std::string& name, uint64_t bytes) {
  if (threads_max_ == 1) return;
  if (bytes > kRequestBytesMax) return ExpectRange(name, 0, bytes);
  const std::lock_guard lock(mutex_);
  Add({.name = name, .bytes = bytes, .whole = true});
}

void ReadAhead::ExpectRange(const std::string& name, uint64_t offset, uint64_t bytes) {
  if (threads_max_ == 1) return;
  const std::lock_guard lock(mutex_);
  if (!requests_.empty()) {
    Request& last = requests_.back();
    if (last.name == name && !last.whole && !last.started && last.offset + last.bytes == offset &&
        last.bytes + bytes <= kRequestBytesMax) {
      last.bytes += bytes;
      return;
    }
  }
  const uint64_t step = PieceBytesOf(bytes);
  for (uint64_t at = 0; at < bytes; at += step) {
    Add({.name = name,
         .offset = offset + at,
         .bytes = std::min(bytes - at, step),
         .part = bytes > step});
  }
}

void ReadAhead::Add(Request request) {
  if (const auto after = by_start_.upper_bound({request.name, request.offset});
      after != by_start_.begin()) {
    const Request& known = requests_[std::prev(after)->second];
    if (known.name == request.name && request.offset + request.bytes <= known.offset + known.bytes)
      return;
  }
  const Request& added = requests_.emplace_back(std::move(request));
  by_start_[{added.name, added.offset}] = requests_.size() - 1;
}

// Frees the oldest response outside of the requests `first` to `last`.
bool ReadAhead::Evict(size_t first, size_t last) {
  const auto old = std::ranges::find_if(
      held_, [&](size_t i) { return (i < first || i > last) && requests_[i].response != nullptr; });
  if (old == held_.end()) return false;
  Forget(*old);
  return true;
}

void ReadAhead::Forget(size_t index) {
  Request& request = requests_[index];
  request.response = nullptr;
  request.started = false;
  held_bytes_ -= request.bytes;
  std::erase(held_, index);
}

// So that other objects do not wait behind one whose reader has left.
void ReadAhead::DropQueued(std::string_view name) {
  std::erase_if(queue_, [&](size_t index) {
    if (requests_[index].name != name) return false;
    Forget(index);
    return true;
  });
}

void ReadAhead::StartFrom(size_t first, base::Duration timeout) {
  for (size_t i = first; i < std::min(requests_.size(), first + kRequestsAheadMax); ++i) {
    Request& request = requests_[i];
    if (request.started || request.failed) continue;
    while (held_bytes_ + request.bytes > (request.part ? kHeldPartsBytesMax : kHeldBytesMax)) {
      if (!Evict(first, i)) return;
    }
    request.started = true;
    held_bytes_ += request.bytes;
    request.timeout = timeout;
    held_.push_back(i);
    queue_.push_back(i);
    if (threads_.size() < threads_max_) threads_.emplace_back([this] { Work(); });
    queued_.notify_one();
  }
}

void ReadAhead::Work() {
  std::unique_lock lock(mutex_);
  while (true) {
    queued_.wait(lock, [&] { return stopping_ || (!queue_.empty() && running_ < width_); });
    if (stopping_) return;
    const size_t index = queue_.front();
    Request& request = requests_[index];
    queue_.pop_front();
    ++running_;
    const bool alone = width_ == 1;
    // The requests share the link, so each gets the time for the bytes of all.
    const base::Duration transfer =
        Deadline::ForBytes(clock_, held_bytes_).at - Deadline::ForBytes(clock_, 0).at;
    lock.unlock();

    const Deadline hung = Deadline::In(clock_, std::min(request.timeout, StallTimeouts::kLongest));
    std::string bytes;
    bytes.reserve(request.bytes);
    vault::StringSink sink(&bytes, request.bytes);
    const absl::Status got =
        inner().Get(request.name, request.offset, request.whole ? kToTheEnd : request.bytes, sink,
                    Deadline::In(clock_, request.timeout + transfer, &stopping_));

    lock.lock();
    --running_;
    // A store that has responded may limit its rate, and then the requests use up each other's
    // attempts. One that has hung is not tried again.
    if (absl::IsUnavailable(got) && !alone && (successes_ > 0 || width_ == 1) &&
        clock_.Monotonic() < hung.at) {
      width_ = 1;
      successes_ = 0;
      queue_.push_front(index);
      std::ranges::sort(queue_);
      continue;
    }
    if (got.ok() && ++successes_ % kSuccessesToWiden == 0 && width_ < threads_max_) {
      ++width_;
      queued_.notify_one();
    }
    request.response = got.ok()
                           ? std::make_shared<const absl::StatusOr<std::string>>(std::move(bytes))
                           : std::make_shared<const absl::StatusOr<std::string>>(got);
    responded_.notify_all();
  }
}

ReadAhead::Response ReadAhead::Await(std::string_view name, uint64_t* offset, uint64_t length,
                                     const Deadline& deadline) {
  std::unique_lock lock(mutex_);
  if (why_given_up_ != nullptr) return why_given_up_;
  const auto after = by_start_.upper_bound({name, *offset});
  if (after == by_start_.begin()) return nullptr;
  const size_t index = std::prev(after)->second;
  Request& request = requests_[index];
  if (request.name != name || request.failed) return nullptr;
  const uint64_t start = *offset - request.offset;
  const auto lies_within = [&](uint64_t bytes) {
    return start <= bytes && (length == kToTheEnd ? request.whole : length <= bytes - start);
  };
  const bool serves = lies_within(request.bytes);
  // No part tells the size of a large object, but whoever asks for that will read it next.
  const bool asks_for_all = request.part && *offset == 0 && length == kToTheEnd;
  if (serves || asks_for_all) StartFrom(index, deadline.Left(clock_));
  if (!serves) return nullptr;

  while (request.started && request.response == nullptr && !deadline.Cancelled()) {
    if (patience_ > base::Duration(0) && clock_.Monotonic() >= deadline.at) {
      return std::make_shared<const absl::StatusOr<std::string>>(
          absl::DeadlineExceededError("it stalls or is slow"));
    }
    responded_.wait_for(lock, std::chrono::milliseconds(100));
    if (why_given_up_ != nullptr) return why_given_up_;
  }
  if (request.response == nullptr) return nullptr;
  const absl::StatusOr<std::string>& bytes = *request.response;
  if (bytes.ok()) {
    if (!lies_within(bytes->size())) return nullptr;
    *offset = start;
    return request.response;
  }
  // A store that does not respond is not waited for twice.
  request.failed = true;
  if (!IsOfTheStore(bytes.status())) return nullptr;
  DropQueued(name);
  return request.response;
}

Deadline ReadAhead::Shortened(Deadline deadline) const {
  if (patience_ > base::Duration(0))
    deadline.at = std::min(deadline.at, clock_.Monotonic() + patience_);
  return deadline;
}

absl::Status ReadAhead::Noted(absl::Status status) {
  if (patience_ == base::Duration(0) || !IsOfTheStore(status)) return status;
  const std::lock_guard lock(mutex_);
  if (!stopping_.exchange(true))
    why_given_up_ = std::make_shared<const absl::StatusOr<std::string>>(status);
  return status;
}

absl::Status ReadAhead::Get(std::string_view name, uint64_t offset, uint64_t length,
                            vault::Sink& sink, const Deadline& deadline) {
  const Deadline end = Shortened(deadline);
  const Response response = Await(name, &offset, length, end);
  if (response == nullptr) return Noted(inner().Get(name, offset, length, sink, end));
  RETURN_IF_ERROR(Noted(response->status()));
  return sink.Write(std::string_view(**response).substr(offset, length));
}

absl::StatusOr<uint64_t> ReadAhead::Stat(std::string_view name, const Deadline& deadline) {
  uint64_t offset = 0;
  const Deadline end = Shortened(deadline);
  const Response response = Await(name, &offset, kToTheEnd, end);
  if (response == nullptr) {
    const absl::StatusOr<uint64_t> bytes = inner().Stat(name, end);
    return bytes.ok() ? bytes : Noted(bytes.status());
  }
  RETURN_IF_ERROR(Noted(response->status()));
  return (*response)->size();
}

}  // namespace stores
