#include "base/background_consumer.h"

#include "base/testing.h"

namespace base {
namespace {

TEST(BackgroundConsumer, PassesOnEveryByteInOrder) {
  constexpr size_t kPiece = BackgroundConsumer::kPieceBytes;
  std::string all;
  for (int i = 0; all.size() < 20 * kPiece; ++i) all += std::to_string(i);
  for (const size_t bytes : {size_t{0}, kPiece - 1, kPiece, 8 * kPiece, all.size()}) {
    for (const size_t step : {size_t{33'333}, all.size()}) {
      const std::string_view given = std::string_view(all).substr(0, bytes);
      std::string got;
      BackgroundConsumer consumer([&](std::string_view piece) { got += piece; });
      for (size_t at = 0; at < bytes; at += step) consumer.Write(given.substr(at, step));
      consumer.Finish();
      EXPECT_TRUE(got == given) << bytes << " in steps of " << step;
    }
  }
}

TEST(BackgroundConsumer, MayBeDroppedUnfinished) {
  size_t got = 0;
  {
    BackgroundConsumer consumer([&](std::string_view piece) { got += piece.size(); });
    consumer.Write(std::string(3 * BackgroundConsumer::kPieceBytes + 1, 'x'));
  }
  EXPECT_EQ(got, 3 * BackgroundConsumer::kPieceBytes);
}

}  // namespace
}  // namespace base
