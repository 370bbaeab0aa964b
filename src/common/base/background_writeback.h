// A restore writes a db, checks it, and then syncs it. A disk that is slower than the writer would
// hold the writer up, and then stand idle during the checks. So another thread hands the file's
// dirty pages to the disk for as long as this object lives. That is only advice: it makes nothing
// durable, and a write that fails is reported by the file's next Sync. One owner.
#pragma once

#include <string>
#include <thread>

namespace base {

class BackgroundWriteback {
 public:
  // `path` is of the real file system. The file may come later, and may be replaced.
  explicit BackgroundWriteback(std::string path);

 private:
  std::jthread thread_;
};

}  // namespace base
