#include "base/background_consumer.h"

namespace base {

void BackgroundConsumer::Write(std::string_view data) {
  while (!data.empty()) {
    std::string& piece = PieceAt(filled_);
    const std::string_view part = data.substr(0, kPieceBytes - piece.size());
    piece.append(part);
    data.remove_prefix(part.size());
    if (piece.size() == kPieceBytes) HandOver();
  }
}

void BackgroundConsumer::Finish() {
  Join();
  consume_(PieceAt(filled_));
}

void BackgroundConsumer::HandOver() {
  if (!thread_.joinable()) thread_ = std::thread([this] { Work(); });
  std::unique_lock lock(mutex_);
  ++filled_;
  changed_.notify_all();
  changed_.wait(lock, [this] { return filled_ - consumed_ < pieces_.size(); });
}

void BackgroundConsumer::Work() {
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return consumed_ < filled_ || ended_; });
    if (consumed_ == filled_) return;
    std::string& piece = PieceAt(consumed_);
    lock.unlock();
    consume_(piece);
    piece.clear();
    lock.lock();
    ++consumed_;
    changed_.notify_all();
  }
}

void BackgroundConsumer::Join() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard lock(mutex_);
    ended_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

}  // namespace base
