#include "peer/active_state.h"

#include <initializer_list>

#include "base/testing.h"

namespace peer {
namespace {

using Event = ActiveState::Event;

// The events happen at 1 s, 2 s, ... Returns the second since which the peer is active, or 0.
int64_t ActiveSinceAfter(std::initializer_list<ActiveState::Event> events) {
  ActiveState state;
  std::chrono::seconds now{};
  for (const ActiveState::Event event : events) {
    const bool was_active = state.since().has_value();
    const bool changed = state.On(event, ++now);
    EXPECT_EQ(changed, was_active != state.since().has_value());
  }
  return state.since().value_or(base::Duration{}) / std::chrono::seconds(1);
}

TEST(ActiveState, NeedsBothDirections) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened}), 0);
  EXPECT_EQ(ActiveSinceAfter({Event::kWriterOpened, Event::kPostSucceeded}), 0);
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened}), 2);
  EXPECT_EQ(ActiveSinceAfter({Event::kPostSucceeded, Event::kReaderOpened}), 2);
}

TEST(ActiveState, TheEndOfAReplacedStreamChangesNothing) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened, Event::kWriterOpened,
                              Event::kWriterClosed}),
            2);
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened, Event::kReaderOpened,
                              Event::kReaderClosed}),
            2);
}

TEST(ActiveState, AFailedPostCountsOnlyWithoutAStream) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened, Event::kPostFailed}), 2);
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kPostSucceeded, Event::kPostFailed}), 0);
}

TEST(ActiveState, ASilentPeerIsInactiveThoughOurStreamsToItAreOpen) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened, Event::kReaderClosed}),
            0);
}

TEST(ActiveState, AnOldPostDoesNotOutliveAStream) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kPostSucceeded, Event::kWriterOpened,
                              Event::kWriterClosed}),
            0);
}

TEST(ActiveState, AnInterruptionStartsTheTimeAgain) {
  EXPECT_EQ(ActiveSinceAfter({Event::kReaderOpened, Event::kWriterOpened, Event::kWriterClosed,
                              Event::kWriterOpened}),
            4);
}

}  // namespace
}  // namespace peer
