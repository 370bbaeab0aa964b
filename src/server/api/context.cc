#include "api/context.h"

#include <utility>

#include "base/wire.h"

namespace api {

std::shared_ptr<std::string> ByteBudget::TryAllocate(uint64_t bytes) {
  uint64_t left = left_.load(std::memory_order_relaxed);
  do {
    if (left < bytes) return nullptr;
  } while (!left_.compare_exchange_weak(left, left - bytes, std::memory_order_relaxed));
  const auto give_back = [self = shared_from_this(), bytes](std::string* buffer) {
    delete buffer;
    self->left_.fetch_add(bytes, std::memory_order_relaxed);
  };
  std::shared_ptr<std::string> buffer(new std::string, give_back);
  buffer->reserve(bytes);
  return buffer;
}

Answers::Answers(net::LoopPool& loops) : loops_(loops) {
  for (size_t i = 0; i < loops.size(); ++i) buckets_.push_back(std::make_unique<Bucket>());
}

void Answers::Deliver(net::Loop& loop, net::Task task) {
  if (in_batch_.load() && &loop == &loops_.at(loop.index())) {
    Bucket& bucket = *buckets_[loop.index()];
    const std::lock_guard lock(bucket.mutex);
    // Another thread may have ended the batch, and emptied this bucket, meanwhile.
    if (in_batch_.load()) return bucket.tasks.push_back(std::move(task));
  }
  loop.Post(std::move(task));
}

void Answers::EndBatch() {
  in_batch_.store(false);
  for (size_t i = 0; i < buckets_.size(); ++i) FlushBucket(*buckets_[i], loops_.at(i));
}

void Answers::FlushBucket(Bucket& bucket, net::Loop& loop) {
  std::vector<net::Task> tasks;
  {
    const std::lock_guard lock(bucket.mutex);
    tasks.swap(bucket.tasks);
  }
  if (!tasks.empty()) loop.PostAll(std::move(tasks));
}

void Context::AppendHeader(std::string* out, int64_t revision) const {
  // At most four varint fields of a tag and ten bytes.
  char header[48];
  char* p = header;
  const auto put = [&p](char tag, uint64_t v) {
    if (v == 0) return;
    *p++ = tag;
    p = base::wire::PutVarint(p, v);
  };
  put(0x08, member.cluster_id());
  put(0x10, member.id());
  put(0x18, static_cast<uint64_t>(revision));
  put(0x20, member.term());
  out->push_back(0x0a);
  out->push_back(static_cast<char>(p - header));
  out->append(header, static_cast<size_t>(p - header));
}

rpc::Message Context::WithHeader(int64_t revision) const {
  rpc::Message message;
  AppendHeader(message.bytes(), revision);
  return message;
}

absl::Status UnmarshalError() { return member::MalformedRequestError(); }

void RegisterUnary(rpc::Server& server, const Context& context, std::string_view path,
                   UnaryHandler handler) {
  server.RegisterUnary(path, [&context, handler](rpc::CallPtr call, std::string_view request) {
    handler(context, std::move(call), request);
  });
}

}  // namespace api
