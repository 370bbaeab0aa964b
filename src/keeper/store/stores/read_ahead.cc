#include "stores/read_ahead.h"

#include <algorithm>
#include <utility>

#include "base/status.h"

namespace stores {
namespace {

constexpr uint64_t kSuccessesToWiden = 32;

}  // namespace

ReadAhead::ReadAhead(std::shared_ptr<Store> store, const base::Clock& clock)
    : Decorator(std::move(store)), clock_(clock), threads_max_(inner().traits().parallel_calls) {}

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
  Request& request = requests_[*old];
  request.response = nullptr;
  request.started = false;
  held_bytes_ -= request.bytes;
  held_.erase(old);
  return true;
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

    const Deadline reader = Deadline::In(clock_, request.timeout);
    std::string bytes;
    bytes.reserve(request.bytes);
    vault::StringSink sink(&bytes, request.bytes);
    const absl::Status got =
        inner().Get(request.name, request.offset, request.whole ? kToTheEnd : request.bytes, sink,
                    Deadline::In(clock_, request.timeout + transfer, &stopping_));

    lock.lock();
    --running_;
    // A store that has responded may limit its rate, and then the requests use up each other's
    // attempts. One that has hung for the reader's whole time is not tried again.
    if (absl::IsUnavailable(got) && !alone && (successes_ > 0 || width_ == 1) &&
        clock_.Monotonic() < reader.at) {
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
    responded_.wait_for(lock, std::chrono::milliseconds(100));
  }
  if (request.response == nullptr) return nullptr;
  const absl::StatusOr<std::string>& bytes = *request.response;
  if (bytes.ok()) {
    if (!lies_within(bytes->size())) return nullptr;
    *offset = start;
    return request.response;
  }
  // A store that does not respond is not waited for twice. Any other error may be stale, or concern
  // another part of the request.
  request.failed = true;
  const bool of_the_store =
      absl::IsUnavailable(bytes.status()) || absl::IsDeadlineExceeded(bytes.status());
  return of_the_store ? request.response : nullptr;
}

absl::Status ReadAhead::Get(std::string_view name, uint64_t offset, uint64_t length,
                            vault::Sink& sink, const Deadline& deadline) {
  const Response response = Await(name, &offset, length, deadline);
  if (response == nullptr) return inner().Get(name, offset, length, sink, deadline);
  RETURN_IF_ERROR(response->status());
  return sink.Write(std::string_view(**response).substr(offset, length));
}

absl::StatusOr<uint64_t> ReadAhead::Stat(std::string_view name, const Deadline& deadline) {
  uint64_t offset = 0;
  const Response response = Await(name, &offset, kToTheEnd, deadline);
  if (response == nullptr) return inner().Stat(name, deadline);
  RETURN_IF_ERROR(response->status());
  return (*response)->size();
}

}  // namespace stores
