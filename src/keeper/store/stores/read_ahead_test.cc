#include "stores/read_ahead.h"

#include <fmt/format.h>

#include <atomic>
#include <chrono>
#include <thread>

#include "base/random.h"
#include "base/testing.h"
#include "stores/testing/memory_store.h"

namespace stores {
namespace {

class CountingStore final : public Decorator {
 public:
  CountingStore() : Decorator(std::make_unique<MemoryStore>(base::SystemClock())) {}
  Traits traits() override { return {.remote = true, .parallel_calls = 4}; }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const Deadline& deadline) override {
    ++gets;
    std::this_thread::sleep_for(takes.load());
    if (offset > 0) holds_later_parts.wait(true);
    return down ? absl::UnavailableError("down")
                : inner().Get(name, offset, length, sink, deadline);
  }

  std::atomic<uint64_t> gets = 0;
  std::atomic<bool> down = false;
  std::atomic<bool> holds_later_parts = false;
  std::atomic<base::Duration> takes = base::Duration(0);
};

class ReadAheadTest : public testing::Test {
 protected:
  static Deadline Later() { return Deadline::In(base::SystemClock(), std::chrono::minutes(1)); }
  void Put(const std::string& name, const std::string& bytes) {
    ASSERT_OK(store_->Put(name, BytesContent(bytes), Later()));
  }
  static absl::StatusOr<std::string> Read(Store& from, const std::string& name, uint64_t offset = 0,
                                          uint64_t length = kToTheEnd) {
    std::string bytes;
    vault::StringSink sink(&bytes, SIZE_MAX);
    RETURN_IF_ERROR(from.Get(name, offset, length, sink, Later()));
    return bytes;
  }

  const std::shared_ptr<CountingStore> store_ = std::make_shared<CountingStore>();
  ReadAhead ahead_{store_, base::SystemClock()};
};

TEST_F(ReadAheadTest, AdjacentRangesAndASecondPassShareOneRequest) {
  Put("a", "0123456789");
  for (int pass = 0; pass < 2; ++pass) {
    for (uint64_t at = 0; at < 10; ++at) ahead_.ExpectRange("a", at, 1);
    for (uint64_t at = 0; at < 10; ++at)
      EXPECT_THAT(Read(ahead_, "a", at, 1), base::IsOkAndHolds(std::to_string(at)));
  }
  EXPECT_EQ(store_->gets, 1);
}

TEST_F(ReadAheadTest, HoldsNoMoreThanItsLimit) {
  constexpr uint64_t kHeld = ReadAhead::kHeldBytesMax / ReadAhead::kRequestBytesMax;
  for (uint64_t i = 0; i < 20; ++i) {
    Put(std::to_string(i), "x");
    ahead_.ExpectObject(std::to_string(i), ReadAhead::kRequestBytesMax);
  }
  for (uint64_t i = 0; i < 20; ++i) {
    ASSERT_OK(Read(ahead_, std::to_string(i)).status());
    EXPECT_LE(store_->gets, i + kHeld);
  }
  ASSERT_OK(Read(ahead_, "0").status());
  EXPECT_GT(store_->gets, 20);
}

TEST_F(ReadAheadTest, ALargeObjectComesInPartsThatAreRequestedAhead) {
  constexpr uint64_t kAhead = ReadAhead::kHeldPartsBytesMax / ReadAhead::kPartBytes;
  std::string bytes((kAhead + 2) * ReadAhead::kPartBytes + 1, 'x');
  for (size_t at = 0; at < bytes.size(); at += 1000) bytes[at] = static_cast<char>(at % 251);
  Put("a", bytes);
  ahead_.ExpectObject("a", bytes.size());
  const uint64_t piece = ReadAhead::PieceBytesOf(bytes.size());
  for (uint64_t at = 0; at < bytes.size(); at += piece) {
    const std::string wanted = bytes.substr(at, piece);
    ASSERT_TRUE(Read(ahead_, "a", at, wanted.size()).value_or("") == wanted) << at;
    while (store_->gets < kAhead) std::this_thread::yield();
    EXPECT_LE(store_->gets, at / piece + kAhead);
  }
  EXPECT_EQ(store_->gets, kAhead + 3);
}

TEST_F(ReadAheadTest, AskingForTheSizeOfALargeObjectRequestsItsParts) {
  const uint64_t bytes = 3 * ReadAhead::kPartBytes;
  Put("a", std::string(bytes, 'x'));
  ahead_.ExpectObject("a", bytes);
  EXPECT_THAT(ahead_.Stat("a", Later()), base::IsOkAndHolds(bytes));
  while (store_->gets < 3) std::this_thread::yield();
  ASSERT_OK(Read(ahead_, "a", 0, ReadAhead::kPartBytes).status());
  EXPECT_EQ(store_->gets, 3);
}

TEST_F(ReadAheadTest, AFailureIsReportedOnceAndNotRemembered) {
  Put("a", "x");
  ahead_.ExpectObject("a", 1);
  store_->down = true;
  EXPECT_THAT(Read(ahead_, "a"), base::StatusIs(absl::StatusCode::kUnavailable));
  EXPECT_EQ(store_->gets, 1);
  store_->down = false;
  EXPECT_THAT(Read(ahead_, "a"), base::IsOkAndHolds("x"));
}

TEST_F(ReadAheadTest, AFailureAfterASuccessIsRepeatedAloneUnlessItHung) {
  Put("a", "x");
  for (const bool hangs : {false, true}) {
    ReadAhead view(store_, base::SystemClock());
    store_->down = false;
    view.ExpectObject("a", 1);
    ASSERT_OK(Read(view, "a"));

    store_->gets = 0;
    store_->down = true;
    store_->takes = std::chrono::milliseconds(hangs ? 20 : 0);
    view.ExpectObject("b", 1);
    EXPECT_THAT(view.Stat("b", hangs ? Deadline::In(base::SystemClock(), store_->takes) : Later()),
                base::StatusIs(absl::StatusCode::kUnavailable));
    EXPECT_EQ(store_->gets, hangs ? 1 : 2);
  }
}

TEST_F(ReadAheadTest, AnImpatientViewGivesUpAStoreForGood) {
  Put("a", "x");
  ReadAhead view(store_, base::SystemClock(), std::chrono::minutes(1));
  EXPECT_THAT(Read(view, "missing"), base::StatusIs(absl::StatusCode::kNotFound));
  EXPECT_FALSE(view.gave_up());
  store_->down = true;
  EXPECT_THAT(Read(view, "a"), base::StatusIs(absl::StatusCode::kUnavailable));
  store_->down = false;
  EXPECT_THAT(Read(view, "a"), base::StatusIs(absl::StatusCode::kUnavailable));
  EXPECT_TRUE(view.gave_up());
  EXPECT_EQ(store_->gets, 2);
}

TEST_F(ReadAheadTest, NoObjectWaitsBehindOneThatHasFailed) {
  constexpr uint64_t kParts = 20;
  Put("small", "x");
  ahead_.ExpectObject("large", kParts * ReadAhead::kPartBytes);
  store_->down = true;
  store_->holds_later_parts = true;
  EXPECT_THAT(Read(ahead_, "large", 0, ReadAhead::kPartBytes),
              base::StatusIs(absl::StatusCode::kUnavailable));
  store_->down = false;
  store_->holds_later_parts = false;
  store_->holds_later_parts.notify_all();
  ahead_.ExpectObject("small", 1);
  EXPECT_THAT(Read(ahead_, "small"), base::IsOkAndHolds("x"));
  EXPECT_LT(store_->gets, kParts);
}

TEST_F(ReadAheadTest, WrongExpectationsChangeNoResult) {
  for (size_t i = 0; i < 3; ++i) Put(std::to_string(i), std::string("0123456789", 5 * i));
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    base::SeededRandom random(seed);
    ReadAhead view(store_, base::SystemClock());
    for (int step = 0; step < 40; ++step) {
      const std::string name = std::to_string(random.Below(4));
      if (random.OneIn(4)) view.ExpectObject(name, random.Below(13));
      if (random.OneIn(2)) view.ExpectRange(name, random.Below(12), random.Below(6));
      const uint64_t offset = random.Below(12);
      const uint64_t length = random.OneIn(3) ? kToTheEnd : random.Below(6);
      ASSERT_TRUE(Read(view, name, offset, length) == Read(*store_, name, offset, length));
      ASSERT_TRUE(view.Stat(name, Later()) == store_->Stat(name, Later()));
    }
  }
}

}  // namespace
}  // namespace stores
