// Whether a peer counts as active: messages get through in both directions. Changes of the
// membership and the choice of a successor rely on it. No sockets, no clock; not thread-safe.
//
// The state follows from the streams that are open, not from the latest event. A stream that was
// replaced ends after its successor began, and a post may fail long after it was sent.
#pragma once

#include <optional>

#include "base/clock.h"

namespace peer {

class ActiveState {
 public:
  enum class Event {
    kReaderOpened,  // a stream from the peer. It has a read timeout, so it ends if the peer does.
    kReaderClosed,
    kWriterOpened,  // a stream to the peer. It may stay open long after the peer has gone.
    kWriterClosed,
    kPostSucceeded,  // a message or a snapshot that went without a stream
    kPostFailed,
  };

  // Returns whether the peer became active or inactive. Requires that a stream is closed only
  // after it was opened.
  bool On(Event event, base::Duration now);
  // Empty while the peer is inactive.
  std::optional<base::Duration> since() const { return since_; }

 private:
  int readers_ = 0;
  int writers_ = 0;
  bool posted_ = false;  // the last post succeeded, and no stream to the peer has ended since
  std::optional<base::Duration> since_;
};

}  // namespace peer
