// Kubernetes objects in backups: what the operations on them share.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/plan.h"
#include "history/context.h"
#include "kube/decrypter.h"
#include "kube/names.h"
#include "kube/selector.h"
#include "maintenance/scratch.h"
#include "restore/past.h"

namespace history {

struct ObjectOptions {
  std::string etcd_prefix{kube::kDefaultRoot};  // kube-apiserver's --etcd-prefix
  std::string encryption_config_file;           // in addition to those in bundles; may be empty
  bool show_secrets = false;
  bool show_managed_fields = false;
};

// Objects as a user names them.
struct ObjectQuery {
  std::string name;      // "deployment/web", "deployments", or empty for every type
  std::string ns;        // empty: "default" for one object, else every namespace
  std::string selector;  // of labels
};

struct ObjectFilter {
  std::optional<kube::Resource> resource;
  std::string name;
  std::string ns;
  kube::Selector selector;

  // Without the selector. With no resource, a namespace matches its own Namespace object too.
  bool Matches(const kube::ObjectKey& key) const;
  // Requires a resource and a name.
  kube::ObjectKey Key() const;
};

// The db of one restore point, in a scratch folder that goes with it.
struct OpenedPoint {
  std::unique_ptr<maintenance::ScratchFolder> folder;
  restore::Moment db;  // closed before its folder is removed
};
absl::StatusOr<OpenedPoint> OpenPoint(const Context& context, const Backups& backups,
                                      const catalog::RestorePoint& point);

// The timeline of this name, or the current one if `name` is empty.
absl::StatusOr<catalog::Timeline> FindTimeline(const Backups& backups, const std::string& name);

// Reads the objects of one operation. One thread; the context and the backups outlive it.
class ObjectReader {
 public:
  // With `show_secrets` it records the request in the audit log, and fails if it cannot.
  static absl::StatusOr<ObjectReader> Open(const Context& context, const Backups& backups,
                                           ObjectOptions options);

  std::optional<kube::ObjectKey> ParseKey(std::string_view etcd_key) const;
  std::string EtcdKey(const kube::ObjectKey& key) const;

  // Bundles are fetched, newest first, until one has the key that the value needs. The result
  // holds the data of a Secret.
  absl::StatusOr<kube::Object> Read(const kube::ObjectKey& key, std::string_view value,
                                    int64_t revision, const kube::DecodeOptions& decode = {});
  // The same without decoding.
  absl::StatusOr<std::string> Decrypt(std::string_view etcd_key, std::string_view value);
  // Read for display: warns of what it cannot show, and drops managedFields unless they were
  // asked for. Pass the result through Conceal.
  absl::StatusOr<nlohmann::json> Show(const kube::ObjectKey& key, std::string_view value,
                                      int64_t revision);
  // Hides the data of Secrets unless it was asked for. Either version may be null.
  void Conceal(nlohmann::json& before, nlohmann::json& after);
  // Whether stored bytes may not be shown: they are a Secret's, and that was not asked for.
  bool Withholds(std::string_view etcd_key, std::string_view value) const;
  // Says so, once.
  void TellOfHiding();

  // Custom resources are looked up in the CRDs of `points`, and then in all that the timeline ever
  // had. NotFound if the type is unknown.
  absl::StatusOr<ObjectFilter> Resolve(const ObjectQuery& query, const catalog::Timeline& timeline,
                                       const std::vector<const OpenedPoint*>& points = {});

 private:
  ObjectReader(const Context& context, const Backups& backups, ObjectOptions options);
  absl::StatusOr<kube::Resource> FindResource(const std::string& type,
                                              const catalog::Timeline& timeline,
                                              const std::vector<const OpenedPoint*>& points);
  // False if another attempt after `failure` is useless.
  bool LoadMoreKeys(const absl::Status& failure);
  void AddCrd(const std::string& etcd_key, std::string_view value,
              std::vector<kube::Resource>* resources);

  const Context& context_;
  const Backups& backups_;
  ObjectOptions options_;
  kube::Decrypter decrypter_;
  std::vector<const catalog::Object*> untried_bundles_;  // the newest last
  std::string last_omission_;
  bool told_of_hiding_ = false;
};

// A file that a flag names; also a pipe. Fails with kUsage.
absl::StatusOr<std::string> ReadNamedFile(const std::string& path, size_t bytes_max);

}  // namespace history
