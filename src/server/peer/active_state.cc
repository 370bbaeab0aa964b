#include "peer/active_state.h"

#include "base/check.h"

namespace peer {

bool ActiveState::On(Event event, base::Duration now) {
  switch (event) {
    case Event::kReaderOpened:
      ++readers_;
      break;
    case Event::kReaderClosed:
      CHECK(readers_ > 0);
      --readers_;
      break;
    case Event::kWriterOpened:
      ++writers_;
      break;
    case Event::kWriterClosed:
      CHECK(writers_ > 0);
      --writers_;
      posted_ = false;
      break;
    case Event::kPostSucceeded:
    case Event::kPostFailed:
      posted_ = event == Event::kPostSucceeded;
      break;
  }
  const bool active = readers_ > 0 && (writers_ > 0 || posted_);
  if (active == since_.has_value()) return false;
  since_ = active ? std::optional(now) : std::nullopt;
  return true;
}

}  // namespace peer
