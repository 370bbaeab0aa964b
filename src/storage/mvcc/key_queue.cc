#include "mvcc/key_queue.h"

#include <algorithm>
#include <array>
#include <cstdint>

#include "base/check.h"
#include "mvcc/key_history.h"

namespace mvcc {

void KeyQueue::Push(std::string_view key, const KeyState& state) {
  if (empty()) {
    bytes_.clear();
    read_ = 0;
  }
  const auto shared =
      static_cast<size_t>(std::ranges::mismatch(key, last_pushed_).in1 - key.begin());
  std::array<char, 50> head{};  // five varints
  char* end = internal::PutVarint(head.data(), shared);
  end = internal::PutVarint(end, key.size() - shared);
  for (const int64_t number : {state.created, state.mod.main, state.version})
    end = internal::PutVarint(end, static_cast<uint64_t>(number));
  bytes_.append(head.data(), static_cast<size_t>(end - head.data()));
  bytes_.append(key.substr(shared));
  last_pushed_ = key;
}

KeyQueue::Entry KeyQueue::Pop() {
  CHECK(!empty());
  const char* next = bytes_.data() + read_;
  last_popped_.resize(internal::TakeVarint(next));
  const size_t rest = internal::TakeVarint(next);
  KeyState state;
  for (int64_t* const number : {&state.created, &state.mod.main, &state.version})
    *number = static_cast<int64_t>(internal::TakeVarint(next));
  last_popped_.append(next, rest);
  read_ = static_cast<size_t>(next - bytes_.data()) + rest;
  return {.key = last_popped_, .state = state};
}

}  // namespace mvcc
