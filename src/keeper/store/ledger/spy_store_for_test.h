// For tests: a store in memory that records its calls and fails the chosen ones. One thread.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/testing.h"
#include "stores/decorators.h"
#include "stores/testing/memory_store.h"

namespace ledger {

// A call is written as its verb and its name or prefix: "Get prod/store.json".
class SpyStore final : public stores::Decorator {
 public:
  explicit SpyStore(const base::Clock& clock)
      : Decorator(std::make_shared<stores::MemoryStore>(clock)), clock_(clock) {}

  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Call("Put", name));
    return Decorator::Put(name, content, deadline);
  }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Call("Get", name));
    return Decorator::Get(name, offset, length, sink, deadline);
  }
  absl::StatusOr<std::vector<stores::ObjectInfo>> List(const stores::ListRequest& request,
                                                       const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Call("List", request.prefix));
    return Decorator::List(request, deadline);
  }
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Call("Delete", name));
    if (Has(name)) deleted.emplace_back(name);
    return Decorator::Delete(name, deadline);
  }
  absl::StatusOr<stores::Description> Describe(const stores::Deadline&) override {
    RETURN_IF_ERROR(Call("Describe", ""));
    return description;
  }
  stores::Traits traits() override { return {.remote = remote}; }

  // These three are not recorded and never fail.
  void Set(std::string_view name, std::string_view bytes = "bytes") {
    EXPECT_OK(inner().Replace(name, bytes, Soon()));
  }
  void Lose(std::string_view name) { EXPECT_OK(inner().Delete(name, Soon())); }
  bool Has(std::string_view name) { return inner().Stat(name, Soon()).ok(); }

  // Both go by the start of a call.
  void Deny(const std::string& start) { faults[start] = absl::PermissionDeniedError("denied"); }
  int Count(std::string_view start) const {
    int count = 0;
    for (const std::string& call : calls) count += call.starts_with(start) ? 1 : 0;
    return count;
  }

  std::map<std::string, absl::Status> faults;  // by the start of a call
  stores::Description description{.versioning = false};
  bool remote = false;
  std::vector<std::string> calls;
  std::vector<std::string> deleted;  // objects that existed, in order

 private:
  stores::Deadline Soon() const { return stores::Deadline::In(clock_, std::chrono::hours(1)); }
  absl::Status Call(std::string_view verb, std::string_view name) {
    calls.push_back(fmt::format("{} {}", verb, name));
    for (const auto& [start, error] : faults) {
      if (calls.back().starts_with(start)) return error;
    }
    return absl::OkStatus();
  }

  const base::Clock& clock_;
};

}  // namespace ledger
