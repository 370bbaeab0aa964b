// A kube-apiserver on a restored cluster, to see whether it can read everything in it. It listens
// on loopback, and accepts only a token that was made for it. It can reach no webhook and no
// aggregated API.
// Blocking; one thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "apiserver/client.h"
#include "base/clock.h"
#include "base/files.h"
#include "drill/child.h"

namespace drill {

struct KubeOptions {
  std::string program = "kube-apiserver";
  std::string etcd_endpoint;           // may be relative to `scratch_dir`
  std::string scratch_dir;             // in which it runs
  std::string encryption_config_file;  // empty: none
  base::Duration start_timeout = std::chrono::minutes(2);
};

struct KubeObjects {
  uint64_t objects = 0;
  uint64_t kinds = 0;
  uint64_t secrets = 0;
  uint64_t crds = 0;
  std::vector<std::string> failures;  // "secrets: …", one for each kind that cannot be listed
  // Aggregated APIs, and kinds that only a conversion webhook can read: both are outside the drill.
  std::vector<std::string> skipped;
};

// Lists every kind of every API group page by page, or only custom resources and their definitions.
absl::StatusOr<KubeObjects> ListObjects(const apiserver::Client& api, bool custom_only);

// The lines of a /readyz that failed that name what is not ready.
std::string FailedChecks(std::string_view body);

class KubeApiserver {
 public:
  // Starts it and waits until /readyz says ok. Unavailable, with its last words, when it ends
  // before; with what is not ready and what cannot be read, when it does not get so far.
  static absl::StatusOr<std::unique_ptr<KubeApiserver>> Start(base::Files& files,
                                                              base::Clock& clock,
                                                              const KubeOptions& options);
  ~KubeApiserver();
  const std::string& version() const;
  const apiserver::Client& api() const;
  // Lists every kind of every API group, custom resources included, page by page.
  absl::StatusOr<KubeObjects> ListEverything();
  // Asks as a client does that knows everything up to `revision` of the lost cluster: its watch has
  // to be answered with "410 Gone", so that it lists anew. DataLoss where it is not: the client
  // would hold what is lost, or miss what comes, and never know. What was seen, for people.
  absl::StatusOr<std::string> CheckInformer(int64_t revision);

 private:
  struct Impl;
  explicit KubeApiserver(std::unique_ptr<Impl> impl);
  const std::unique_ptr<Impl> impl_;
};

}  // namespace drill
