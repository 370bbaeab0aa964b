// Shares an HTTP/2 connection among its streams. nghttp2 always offers it to the oldest stream with
// output, so a stream that has sent its share is deferred until the others have sent theirs.
// nghttp2's incremental mode is no substitute: there, new streams starve those that have sent data.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace net {

class Http2Rounds {
 public:
  // What one stream has sent, and in which round.
  struct Share {
    uint64_t round = 0;
    size_t bytes = 0;
  };

  void OnStreamOpened(int32_t id) { newest_id_ = id; }

  // Whether the stream may send `bytes` now. If not, it is deferred to the next round.
  bool Admit(int32_t id, size_t bytes, Share* share) {
    if (share->round != round_) *share = {.round = round_};
    // Once a stream waits, no new one joins the round, or it might never end.
    if (deferred_.empty()) last_id_of_round_ = newest_id_;
    if (share->bytes >= kShareBytes || id > last_id_of_round_) {
      deferred_.push_back(id);
      return false;
    }
    share->bytes += bytes;
    return true;
  }

  bool has_deferred() const { return !deferred_.empty(); }
  // Returns the streams to resume. Some may have closed.
  std::vector<int32_t> BeginNext() {
    ++round_;
    return std::exchange(deferred_, {});
  }

 private:
  static constexpr size_t kShareBytes = 16 << 10;

  uint64_t round_ = 0;
  int32_t newest_id_ = 0;
  int32_t last_id_of_round_ = 0;
  std::vector<int32_t> deferred_;
};

}  // namespace net
