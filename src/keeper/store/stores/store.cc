#include "stores/store.h"

#include <algorithm>
#include <mutex>
#include <thread>

#include "base/status.h"
#include "stores/names.h"
#include "stores/unreadable.h"

namespace stores {

absl::Status ForEachObject(Store& store, std::string_view prefix, const Deadline& deadline,
                           absl::FunctionRef<absl::Status(const ObjectInfo&)> visit) {
  ListRequest request{.prefix = std::string(prefix)};
  while (true) {
    ASSIGN_OR_RETURN(const std::vector<ObjectInfo> page, store.List(request, deadline));
    for (const ObjectInfo& object : page) RETURN_IF_ERROR(visit(object));
    if (page.size() < request.limit) return absl::OkStatus();
    request.after = page.back().name;
  }
}

absl::StatusOr<std::string> GetBytes(Store& store, std::string_view name, size_t bytes_max,
                                     const Deadline& deadline) {
  std::string bytes;
  vault::StringSink sink(&bytes, bytes_max);
  RETURN_IF_ERROR(store.Get(name, 0, kToTheEnd, sink, deadline));
  return bytes;
}

namespace {

// Hashes and drops; stops as soon as there is too much.
class RangeCheck final : public vault::Sink {
 public:
  explicit RangeCheck(uint64_t bytes_max) : bytes_max_(bytes_max) {}
  absl::Status Write(std::string_view data) override {
    bytes_ += data.size();
    hash_.Update(data);
    return bytes_ <= bytes_max_ ? absl::OkStatus()
                                : absl::DataLossError("it is longer than it should be");
  }
  absl::Status Finish() override { return absl::OkStatus(); }
  absl::Status Found(std::string_view name, uint64_t bytes, const base::Digest& sha256) {
    if (bytes_ != bytes) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "{}: it has {} bytes where {} were stored", name, bytes_, bytes);
    }
    if (const base::Digest found = hash_.Finish(); found != sha256) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "{}: its sha256 is {} where {} was stored", name,
                              base::DigestToHex(found), base::DigestToHex(sha256));
    }
    return absl::OkStatus();
  }

 private:
  const uint64_t bytes_max_;
  uint64_t bytes_ = 0;
  base::Sha256Stream hash_;
};

}  // namespace

absl::Status VerifyRange(Store& store, std::string_view name, uint64_t offset, uint64_t bytes,
                         const base::Digest& sha256, const Deadline& deadline) {
  RangeCheck check(bytes);
  absl::Status got = store.Get(name, offset, bytes, check, deadline);
  if (absl::IsOutOfRange(got) || kUnreadable.IsOn(got)) got = absl::DataLossError(got.message());
  RETURN_IF_ERROR(base::Annotate(got, name));
  return check.Found(name, bytes, sha256);
}

absl::Status VerifyObject(Store& store, std::string_view name, uint64_t bytes,
                          const base::Digest& sha256, const Deadline& deadline) {
  RangeCheck check(bytes);
  absl::Status got = store.Get(name, 0, kToTheEnd, check, deadline);
  if (kUnreadable.IsOn(got)) got = absl::DataLossError(got.message());
  RETURN_IF_ERROR(base::Annotate(got, name));
  return check.Found(name, bytes, sha256);
}

absl::StatusOr<std::vector<std::string>> ListFolders(Store& store, std::string_view prefix,
                                                     const Deadline& deadline) {
  std::vector<std::string> folders;
  ListRequest request{.prefix = std::string(prefix), .after = "", .limit = 1};
  while (true) {
    ASSIGN_OR_RETURN(const std::vector<ObjectInfo> next, store.List(request, deadline));
    if (next.empty()) return folders;
    const std::string& name = next.front().name;
    const size_t slash = name.find('/', prefix.size());
    if (slash == std::string::npos) {
      request.after = name;
      continue;
    }
    folders.push_back(name.substr(prefix.size(), slash - prefix.size()));
    // '0' follows '/', so this sorts behind everything in the folder and before any other.
    request.after = name.substr(0, slash) + "0";
  }
}

absl::Status ConfirmWritten(Store& store, std::string_view name, uint64_t bytes,
                            const Deadline& deadline) {
  if (store.traits().remote) return absl::OkStatus();
  const absl::StatusOr<uint64_t> size = store.Stat(name, deadline);
  if (size.ok() ? *size == bytes : !absl::IsNotFound(size.status())) return size.status();
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "{}: the store accepted it but does not have it", name);
}

absl::Status ForEachInParallel(Store& store, size_t count,
                               absl::FunctionRef<absl::Status(size_t)> each) {
  std::mutex mutex;
  size_t next = 0;
  absl::Status failure;
  const auto work = [&] {
    for (std::unique_lock lock(mutex); next < count && failure.ok();) {
      const size_t own = next++;
      lock.unlock();
      const absl::Status status = each(own);
      lock.lock();
      failure.Update(status);
    }
  };
  std::vector<std::thread> threads;
  while (threads.size() + 1 < std::min(count, store.traits().parallel_calls))
    threads.emplace_back(work);
  work();
  for (std::thread& thread : threads) thread.join();
  return failure;
}

absl::Status ProbeDelete(Store& store, std::string_view prefix, const Deadline& deadline) {
  return store.Delete(fmt::format("{}may-it-be-deleted", prefix), deadline);
}

absl::Status CheckListRequest(const ListRequest& request) {
  RETURN_IF_ERROR(CheckPrefix(request.prefix));
  RETURN_IF_ERROR(CheckPrefix(request.after));
  if (request.limit < 1 || request.limit > kListLimitMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "a list of {} objects: 1 to {} are",
                            request.limit, kListLimitMax);
  }
  return absl::OkStatus();
}

absl::Status CheckReplace(std::string_view name, std::string_view bytes) {
  RETURN_IF_ERROR(CheckName(name));
  if (bytes.size() > kReplaceBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "object {}: {} bytes are too many to replace, {} at most", name,
                            bytes.size(), kReplaceBytesMax);
  }
  return absl::OkStatus();
}

}  // namespace stores
