#include "stores/abandoning.h"

#include <atomic>
#include <chrono>
#include <future>
#include <map>
#include <mutex>
#include <string_view>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/status.h"

namespace stores {
namespace {

// A disk may have to spin up, or autofs to mount it.
constexpr base::Duration kOpenWithin = std::chrono::seconds(20);
constexpr base::Duration kLookAtCallEvery = std::chrono::milliseconds(50);
// A call that does not hang notices by itself, within so many looks, that its time is over.
constexpr int kLooksOfGrace = 40;

// What the caller and the thread of a call share.
class Call {
 public:
  explicit Call(const Deadline& deadline) : at_(deadline.at), cancelled_(deadline.Cancelled()) {}

  Deadline deadline() const { return {.at = at_, .cancelled = &cancelled_}; }
  void Cancel() { cancelled_ = true; }
  void Abandon() {
    const std::lock_guard lock(mutex_);
    abandoned_ = true;
  }
  // For what uses the caller's memory.
  template <typename Use>
  auto WhileAwaited(const Use& use) -> decltype(use()) {
    const std::lock_guard lock(mutex_);
    if (abandoned_) return absl::CancelledError("cancelled");
    return use();
  }

 private:
  const base::Duration at_;
  std::atomic<bool> cancelled_;
  std::mutex mutex_;
  bool abandoned_ = false;
};

class HungCalls {
 public:
  static HungCalls& OfProcess() {
    static auto* const calls = new HungCalls;
    return *calls;
  }
  void Add(const std::string& folder, std::weak_ptr<Call> call) {
    const std::lock_guard lock(mutex_);
    calls_.emplace(folder, std::move(call));
  }
  bool AnyIn(const std::string& folder) {
    const std::lock_guard lock(mutex_);
    std::erase_if(calls_, [](const auto& entry) { return entry.second.expired(); });
    return calls_.contains(folder);
  }

 private:
  std::mutex mutex_;
  std::multimap<std::string, std::weak_ptr<Call>> calls_;
};

absl::Status Hangs(const std::string& folder) {
  return base::MakeStatus(absl::StatusCode::kDeadlineExceeded,
                          "store folder {} does not respond: check its mount and its server",
                          folder);
}

template <typename Work, typename Result = std::invoke_result_t<Work&, Call&>>
Result RunOrAbandon(const std::string& folder, const base::Clock& clock, const Deadline& deadline,
                    Work work) {
  if (HungCalls::OfProcess().AnyIn(folder)) return Hangs(folder);
  const auto call = std::make_shared<Call>(deadline);
  std::packaged_task<Result()> task(
      [call, work = std::move(work)]() mutable { return work(*call); });
  std::future<Result> result = task.get_future();
  std::thread thread(std::move(task));
  for (int late = 0; result.wait_for(kLookAtCallEvery) != std::future_status::ready;) {
    if (deadline.Cancelled()) call->Cancel();
    if (deadline.Check(clock).ok() || ++late < kLooksOfGrace) continue;
    call->Abandon();
    HungCalls::OfProcess().Add(folder, call);
    thread.detach();
    return deadline.Cancelled() ? deadline.Check(clock) : Hangs(folder);
  }
  thread.join();
  return result.get();
}

class LentContent final : public Content {
 public:
  LentContent(Call& call, const Content* content, uint64_t bytes, const base::Digest& sha256)
      : call_(call), content_(content), bytes_(bytes), sha256_(sha256) {}
  uint64_t bytes() const override { return bytes_; }
  const base::Digest& sha256() const override { return sha256_; }
  absl::StatusOr<size_t> ReadAt(uint64_t offset, char* out, size_t n) const override {
    return call_.WhileAwaited([&] { return content_->ReadAt(offset, out, n); });
  }
  absl::StatusOr<size_t> ReadToSend(uint64_t offset, char* out, size_t n) const override {
    return call_.WhileAwaited([&] { return content_->ReadToSend(offset, out, n); });
  }

 private:
  Call& call_;
  const Content* const content_;
  const uint64_t bytes_;
  const base::Digest sha256_;
};

class LentSink final : public vault::Sink {
 public:
  LentSink(Call& call, vault::Sink* sink) : call_(call), sink_(sink) {}
  absl::Status Write(std::string_view data) override {
    return call_.WhileAwaited([&] { return sink_->Write(data); });
  }
  absl::Status Finish() override {
    return call_.WhileAwaited([&] { return sink_->Finish(); });
  }

 private:
  Call& call_;
  vault::Sink* const sink_;
};

class AbandoningStore final : public Store {
 public:
  AbandoningStore(std::shared_ptr<Store> inner, std::string folder, const base::Clock& clock)
      : inner_(std::move(inner)), folder_(std::move(folder)), clock_(clock) {}

  absl::Status Put(std::string_view name, const Content& content,
                   const Deadline& deadline) override {
    return RunOrAbandon(folder_, clock_, deadline,
                        [inner = inner_, name = std::string(name), content = &content,
                         bytes = content.bytes(), sha256 = content.sha256()](Call& call) {
                          return inner->Put(name, LentContent(call, content, bytes, sha256),
                                            call.deadline());
                        });
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const Deadline& deadline) override {
    return Forward(&Store::Replace, deadline, std::string(name), std::string(bytes));
  }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const Deadline& deadline) override {
    return RunOrAbandon(
        folder_, clock_, deadline,
        [inner = inner_, name = std::string(name), offset, length, sink = &sink](Call& call) {
          LentSink lent(call, sink);
          return inner->Get(name, offset, length, lent, call.deadline());
        });
  }
  absl::StatusOr<uint64_t> Stat(std::string_view name, const Deadline& deadline) override {
    return Forward(&Store::Stat, deadline, std::string(name));
  }
  absl::StatusOr<std::vector<ObjectInfo>> List(const ListRequest& request,
                                               const Deadline& deadline) override {
    return Forward(&Store::List, deadline, request);
  }
  absl::Status Delete(std::string_view name, const Deadline& deadline) override {
    return Forward(&Store::Delete, deadline, std::string(name));
  }
  absl::StatusOr<Description> Describe(const Deadline& deadline) override {
    return Forward(&Store::Describe, deadline);
  }
  absl::StatusOr<uint64_t> Sweep(base::Duration older_than, const Deadline& deadline) override {
    return Forward(&Store::Sweep, deadline, older_than);
  }
  std::string Location() override { return inner_->Location(); }
  Traits traits() override { return inner_->traits(); }

 private:
  // With copies of the arguments.
  template <typename Result, typename... Parameters, typename... Arguments>
  Result Forward(Result (Store::*verb)(Parameters...), const Deadline& deadline,
                 const Arguments&... arguments) {
    return RunOrAbandon(folder_, clock_, deadline,
                        [inner = inner_, verb, arguments...](Call& call) {
                          return ((*inner).*verb)(arguments..., call.deadline());
                        });
  }

  const std::shared_ptr<Store> inner_;
  const std::string folder_;
  const base::Clock& clock_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<Store>> OpenUnlessHung(
    const std::string& folder, const base::Clock& clock,
    std::function<absl::StatusOr<std::unique_ptr<Store>>()> open) {
  return RunOrAbandon(folder, clock, Deadline::In(clock, kOpenWithin),
                      [open = std::move(open)](Call&) { return open(); });
}

std::unique_ptr<Store> Abandoning(std::shared_ptr<Store> inner, std::string folder,
                                  const base::Clock& clock) {
  return std::make_unique<AbandoningStore>(std::move(inner), std::move(folder), clock);
}

}  // namespace stores
