// A view of a store for a reader that knows what it will read: each Get of an expected range starts
// the requests for the ranges after it, so distance costs one round trip and not one for each.
// It may serve bytes that it fetched earlier, so it lives no longer than one reading. Thread-safe.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/clock.h"
#include "stores/decorators.h"

namespace stores {

class ReadAhead final : public Decorator {
 public:
  static constexpr uint64_t kRequestBytesMax = uint64_t{4} << 20;
  static constexpr uint64_t kHeldBytesMax = uint64_t{24} << 20;
  // A range that is longer than one request comes in smaller ones, and more of it may be held: each
  // connection to a bucket is slow, so all that the store allows have to be busy.
  static constexpr uint64_t kPartBytes = uint64_t{2} << 20;
  static constexpr uint64_t kHeldPartsBytesMax = uint64_t{48} << 20;
  static constexpr size_t kRequestsAheadMax = 64;

  // `clock` outlives it. With a `patience`, it gives up a store that it reads ahead once a call has
  // taken that long or found it unavailable: its requests end, and all later calls fail at once.
  ReadAhead(std::shared_ptr<Store> store, const base::Clock& clock, base::Duration patience = {});
  ~ReadAhead() override;

  bool gave_up() const { return stopping_; }

  // Announce reads in the order in which they will come. Neither makes a request, and a store that
  // gains nothing from parallel calls is never read ahead.
  // A whole object of `bytes` at most. Its Stat is served too.
  void ExpectObject(const std::string& name, uint64_t bytes);
  // Adjacent ranges share a request. A long one should be read in pieces of PieceBytesOf.
  void ExpectRange(const std::string& name, uint64_t offset, uint64_t bytes);
  static constexpr uint64_t PieceBytesOf(uint64_t range_bytes) {
    return range_bytes > kRequestBytesMax ? kPartBytes : kRequestBytesMax;
  }

  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const Deadline& deadline) override;
  absl::StatusOr<uint64_t> Stat(std::string_view name, const Deadline& deadline) override;

 private:
  using Response = std::shared_ptr<const absl::StatusOr<std::string>>;
  struct Request {
    std::string name;
    uint64_t offset = 0;
    uint64_t bytes = 0;
    bool whole = false;
    bool part = false;     // of a long range
    bool started = false;  // it is among `held_`
    bool failed = false;   // a reader has seen that, and later ones call the store
    base::Duration timeout{0};
    Response response;  // null until it has come
  };

  // With mutex_ held.
  void Add(Request request);
  void StartFrom(size_t first, base::Duration timeout);
  bool Evict(size_t first, size_t last);
  void Forget(size_t index);
  void DropQueued(std::string_view name);

  Deadline Shortened(Deadline deadline) const;
  // Returns `status`, after giving up if that is its due.
  absl::Status Noted(absl::Status status);

  // The bytes of the request that holds the range, and in `*offset` where the range begins in them.
  // Null: the caller asks the store itself.
  Response Await(std::string_view name, uint64_t* offset, uint64_t length,
                 const Deadline& deadline);
  void Work();

  const base::Clock& clock_;
  const size_t threads_max_;
  const base::Duration patience_;  // 0: none
  std::atomic<bool> stopping_ = false;

  std::mutex mutex_;  // leaf; guards what follows
  std::condition_variable queued_, responded_;
  Response why_given_up_;
  std::deque<Request> requests_;
  std::map<std::pair<std::string_view, uint64_t>, size_t> by_start_;  // by name and offset
  std::deque<size_t> queue_;                                          // started, and not sent yet
  std::deque<size_t> held_;                                           // started, oldest first
  uint64_t held_bytes_ = 0;
  size_t running_ = 0;
  size_t width_ = threads_max_;  // how many may run
  uint64_t successes_ = 0;       // since `width_` was cut
  std::vector<std::thread> threads_;
};

}  // namespace stores
