#include "stores/abandoning.h"

#include <future>
#include <thread>

#include "base/testing.h"
#include "stores/decorators.h"
#include "stores/testing/memory_store.h"

namespace stores {
namespace {

using base::StatusIs;
using testing::HasSubstr;

// Its Put ignores the deadline until the test lets it go on.
class StuckStore final : public Decorator {
 public:
  StuckStore(std::shared_ptr<Store> inner, std::shared_future<void> go_on)
      : Decorator(std::move(inner)), go_on_(std::move(go_on)) {}
  absl::Status Put(std::string_view name, const Content& content, const Deadline&) override {
    go_on_.wait();
    return inner().Put(name, content, Deadline::ForBytes(base::SystemClock(), 0));
  }

 private:
  const std::shared_future<void> go_on_;
};

TEST(Abandoning, AFolderIsDownWhileACallHangsAndThatCallLeavesItsArgumentsAlone) {
  const base::Clock& clock = base::SystemClock();
  const auto soon = [&] { return Deadline::ForBytes(clock, 0); };
  const auto memory = std::make_shared<MemoryStore>(clock);
  std::promise<void> go_on;
  auto stuck = Abandoning(std::make_shared<StuckStore>(memory, go_on.get_future()), "/a", clock);
  const auto hangs =
      StatusIs(absl::StatusCode::kDeadlineExceeded, HasSubstr("/a does not respond"));
  EXPECT_THAT(stuck->Put("x", BytesContent("x"), Deadline::In(clock, base::Duration(1))), hangs);
  stuck.reset();

  const auto again = Abandoning(memory, "/a", clock);
  EXPECT_THAT(again->Stat("x", soon()).status(), hangs);
  EXPECT_THAT(OpenUnlessHung("/a", clock, [] { return absl::UnknownError("tried"); }).status(),
              hangs);
  EXPECT_OK(Abandoning(memory, "/b", clock)->Put("y", BytesContent("y"), soon()));

  go_on.set_value();
  while (!again->Stat("y", soon()).ok()) std::this_thread::yield();
  EXPECT_THAT(again->Stat("x", soon()), StatusIs(absl::StatusCode::kNotFound));
}

}  // namespace
}  // namespace stores
