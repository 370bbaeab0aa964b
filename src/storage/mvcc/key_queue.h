// A list of keys needs no page of the db, since the index has all that it shows. But a long one
// must outlast a compaction while it is sent. This holds it meanwhile, and stores only that part of
// each key which differs from the one before. Internal to mvcc; one thread at a time.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "mvcc/key_index.h"

namespace mvcc {

class KeyQueue {
 public:
  struct Entry {
    std::string_view key;  // valid until the next Pop
    KeyState state;        // without the sub-revision
  };

  bool empty() const { return read_ == bytes_.size(); }
  void Push(std::string_view key, const KeyState& state);
  // Requires !empty().
  Entry Pop();

 private:
  std::string bytes_;
  size_t read_ = 0;
  std::string last_pushed_;
  std::string last_popped_;
};

}  // namespace mvcc
