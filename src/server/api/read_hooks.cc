#include "api/read_hooks.h"

#include <utility>

namespace api {
namespace {

std::string_view WithoutClosingSlash(std::string_view key) {
  return key.ends_with('/') ? key.substr(0, key.size() - 1) : key;
}

}  // namespace

class ReadHooks::Hook : public std::enable_shared_from_this<Hook> {
 public:
  Hook(ReadHooks& owner, Map::iterator place, net::Loop& loop, absl::AnyInvocable<void()> run)
      : owner_(owner), place_(place), loop_(loop), run_(std::move(run)) {}
  ~Hook() {
    const base::MutexLock lock(owner_.mutex_);
    owner_.hooks_.erase(place_);
    owner_.any_ = !owner_.hooks_.empty();
  }
  Hook(const Hook&) = delete;
  Hook& operator=(const Hook&) = delete;

  void Post() {
    if (posted_.exchange(true)) return;
    loop_.Post([weak = weak_from_this()] {
      const std::shared_ptr<Hook> hook = weak.lock();
      if (hook == nullptr) return;
      hook->posted_ = false;
      hook->run_();
    });
  }

 private:
  ReadHooks& owner_;
  const Map::iterator place_;
  net::Loop& loop_;
  absl::AnyInvocable<void()> run_;
  std::atomic<bool> posted_{false};
};

std::shared_ptr<ReadHooks::Hook> ReadHooks::Add(std::string_view key, net::Loop& loop,
                                                absl::AnyInvocable<void()> run) {
  key = WithoutClosingSlash(key);
  const base::MutexLock lock(mutex_);
  if (hooks_.count(key) >= kHooksPerKeyMax) return nullptr;
  const auto place = hooks_.emplace(key, nullptr);
  auto hook = std::make_shared<Hook>(*this, place, loop, std::move(run));
  place->second = hook.get();
  any_ = true;
  return hook;
}

void ReadHooks::OnRead(std::string_view key) {
  if (!any_.load(std::memory_order_relaxed)) return;
  const base::MutexLock lock(mutex_);
  for (auto [it, end] = hooks_.equal_range(WithoutClosingSlash(key)); it != end; ++it)
    it->second->Post();
}

}  // namespace api
