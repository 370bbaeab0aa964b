// The three calls that a pod makes to the API server, as its service account. Each blocks for a few
// seconds at most. Thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/urls.h"
#include "net/http_client.h"
#include "pods/names.h"
#include "pods/record.h"

namespace pods {

class KubeApi {
 public:
  // Finds the API server and the namespace where Kubernetes puts them for each pod. `interrupt`
  // outlives the result.
  static absl::StatusOr<KubeApi> InPod(Names names, const net::Interrupt& interrupt);

  const Names& names() const { return names_; }

  // As those of Release.
  absl::StatusOr<int> Replicas() const;
  absl::StatusOr<std::optional<Record>> ReadRecord() const;
  absl::Status WriteRecord(const Record& record) const;

 private:
  KubeApi(Names names, base::Url url, const net::Interrupt& interrupt)
      : names_(std::move(names)), url_(std::move(url)), interrupt_(&interrupt) {}

  std::string RecordPath() const;
  absl::StatusOr<std::string> Call(net::HttpRequest request) const;

  Names names_;
  base::Url url_;
  const net::Interrupt* interrupt_;
};

// Of a Scale object.
absl::StatusOr<int> DecodeReplicas(std::string_view scale);
// The error that a response other than 2xx stands for. NotFound only if the API server says so.
absl::Status DecodeFailure(int http_status, std::string_view body);

}  // namespace pods
