#include "drill/drill.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/progress.h"
#include "base/status.h"
#include "bundle/check.h"
#include "bundle/contents.h"
#include "capture/examine.h"
#include "catalog/prefixes.h"
#include "client/client.h"
#include "client/methods.h"
#include "client/watch.h"
#include "drill/control_plane.h"
#include "drill/kube.h"
#include "drill/server.h"
#include "mvcc/key_value.h"
#include "proto/rpc.pb.h"
#include "restore/restore.h"
#include "snapshot/inspect.h"
#include "snapshot/live_records.h"
#include "text/encryption_prefix.h"
#include "text/format.h"

namespace drill {
namespace {

constexpr base::Duration kCallTimeout = std::chrono::seconds(10);
constexpr int64_t kPageKeys = 1'000;

// Stores of formats 1 and 2 name every prefix. A snapshot counts together those that are too many.
std::map<std::string, uint64_t> AsCountedIn(const catalog::Object& snapshot,
                                            const std::map<std::string, uint64_t>& counts) {
  const std::string others(capture::kOtherPrefixes);
  std::map<std::string, uint64_t> folded;
  for (const auto& [prefix, count] : counts) {
    const std::string name = snapshot.state == 0 ? prefix : catalog::PrefixName(prefix, count);
    const bool apart =
        snapshot.prefix_counts.contains(name) || !snapshot.prefix_counts.contains(others);
    folded[apart ? name : others] += count;
  }
  return folded;
}

class Drill {
 public:
  Drill(base::Files& files, base::Clock& clock, base::Random& random, repository::Fetcher& fetcher,
        const catalog::Inventory& inventory, const catalog::RestorePoint& point,
        const Options& options, const std::function<void(const Phase&)>& on_phase)
      : files_(files),
        clock_(clock),
        random_(random),
        fetcher_(fetcher),
        inventory_(inventory),
        point_(point),
        options_(options),
        on_phase_(on_phase) {}

  absl::StatusOr<Report> Run() {
    report_.cluster = options_.cluster;
    report_.timeline = point_.timeline;
    report_.revision = point_.revision;
    report_.began = clock_.Wall();
    RETURN_IF_ERROR(base::RemoveTree(files_, options_.scratch_dir));
    RETURN_IF_ERROR(base::MakeDirectories(files_, options_.scratch_dir, 0700));
    Phases();
    server_.reset();
    RETURN_IF_ERROR(base::RemoveTree(files_, options_.scratch_dir));
    return std::move(report_);
  }

 private:
  // Each phase needs the ones before it.
  void Phases() {
    if (!Do("restore", "restore", [&] { return Restore(); })) return;
    const bool serves = options_.server.ok();
    if (serves) {
      if (!Do("start, healthy, leader", "server", [&] { return Start(); })) return;
      Do("revision", "revision", [&] { return CheckRevision(); });
    } else {
      Do("server", "server",
         [&] { return fmt::format("not started: {}", base::Message(options_.server.status())); });
    }
    Do("counts per prefix", "counts", [&] { return CheckCounts(); });
    if (!options_.known_keys.empty()) {
      Do("known keys", "known keys", [&] { return CheckKnownKeys(); });
    }
    if (serves) Do("old watch", "revision", [&] { return CheckOldWatch(); });
    const bool decryptable = CheckFiles();
    if (!serves) return;
    if (!options_.kube_apiserver.empty() && decryptable) CheckKube();
    Do("write", "write", [&] { return CheckWrite(); });
  }

  bool Do(const std::string& name, const std::string& finding,
          const std::function<absl::StatusOr<std::string>()>& phase) {
    const base::Progress progress(name);
    const base::Duration began = clock_.Monotonic();
    const absl::StatusOr<std::string> seen = phase();
    Phase done{.name = name, .took = clock_.Monotonic() - began, .passed = seen.ok()};
    done.text = seen.ok() ? *seen : std::string(base::Message(seen.status()));
    if (!seen.ok()) report_.findings.push_back(finding);
    if (on_phase_) on_phase_(done);
    report_.phases.push_back(std::move(done));
    return seen.ok();
  }

  absl::StatusOr<std::string> Restore() {
    plan_ = restore::MakePlan(inventory_, point_, options_.lease_ttl_default, clock_.Wall());
    ASSIGN_OR_RETURN(restored_,
                     restore::Run(files_, clock_, random_, fetcher_, plan_,
                                  {.data_dir = base::JoinPath(options_.scratch_dir, "data"),
                                   .name = "drill",
                                   .peer_urls = kPeerUrl,
                                   .bump = options_.bump,
                                   .bump_to = options_.bump_to,
                                   .for_inspection = true},
                                  {}));
    report_.snapshot = restored_.built.base;
    return fmt::format("{}, all checksums match; {}",
                       text::Counted(1 + restored_.built.segments, "object"),
                       restored_.built.ProofText());
  }

  absl::StatusOr<std::string> Start() {
    ASSIGN_OR_RETURN(server_, RestoredServer::Start(files_, clock_, restored_,
                                                    {.program = *options_.server,
                                                     .dir = options_.scratch_dir,
                                                     .timeout = options_.start_timeout,
                                                     .quota_bytes = point_.base->quota_bytes}));
    report_.server_started = true;
    return fmt::format("{} {}, on a private socket, an isolated cluster{}",
                       base::BaseName(*options_.server), server_->version(),
                       restored_.auth_enabled ? ", with authentication turned off" : "");
  }

  // Nothing that a client saw before may come again under the same number.
  absl::StatusOr<std::string> CheckRevision() {
    etcdserverpb::RangeRequest request;
    request.set_key(std::string(1, '\0'));
    request.set_count_only(true);
    ASSIGN_OR_RETURN(const auto answer,
                     server_->client().Call(client::kRange, request, {.timeout = kCallTimeout}));
    const int64_t now = answer.header().revision();
    const int64_t newest = catalog::NewestRevision(inventory_);
    if (now <= newest) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "the revision goes backwards: {} after {}: informers would never "
                              "notice",
                              now, newest);
    }
    return fmt::format("{}, above the highest revision seen, {}", now, newest);
  }

  using KeyVisitor = absl::FunctionRef<void(std::string_view key, std::string_view value)>;

  absl::Status VisitServedKeys(KeyVisitor visit) {
    std::string from(1, '\0');
    while (true) {
      etcdserverpb::RangeRequest request;
      request.set_key(from);
      request.set_range_end(std::string(1, '\0'));
      request.set_limit(kPageKeys);
      ASSIGN_OR_RETURN(const auto page, server_->client().Call(client::kRange, request,
                                                               {.timeout = 6 * kCallTimeout}));
      for (const auto& kv : page.kvs()) visit(kv.key(), kv.value());
      if (!page.more() || page.kvs().empty()) return absl::OkStatus();
      from = page.kvs(page.kvs_size() - 1).key() + '\0';
    }
  }

  absl::Status VisitKeysOfFile(KeyVisitor visit) {
    ASSIGN_OR_RETURN(const snapshot::OpenedDb opened,
                     snapshot::OpenChecked(
                         files_, clock_, base::JoinPath(restored_.data_dir, "member/snap/db"), {}));
    return snapshot::ForEachLiveKey(*opened.tx, snapshot::kNewestRevision,
                                    [&](const mvcc::KeyValue& kv) { visit(kv.key, kv.value); });
  }

  absl::Status VisitKeys(KeyVisitor visit) {
    return server_ != nullptr ? VisitServedKeys(visit) : VisitKeysOfFile(visit);
  }

  // Also finds the known keys, and how values are encrypted.
  absl::StatusOr<std::string> CheckCounts() {
    std::map<std::string, uint64_t> counts;
    uint64_t keys = 0;
    unseen_keys_ = {options_.known_keys.begin(), options_.known_keys.end()};
    const auto count = [&](std::string_view key, std::string_view value) {
      ++counts[std::string(capture::TopPrefix(key))];
      ++keys;
      text::AddEncryptionPrefix(key, value, &encryptions_);
      if (const auto known = unseen_keys_.find(key); known != unseen_keys_.end())
        unseen_keys_.erase(known);
    };
    RETURN_IF_ERROR(VisitKeys(count));
    // The manifest states the counts of the full; with changes on top only their order can be told.
    const catalog::Object& base = plan_.materials.base;
    if (base.last_revision != point_.revision) {
      return fmt::format("{} under {} ({} and {} in the preceding snapshot)",
                         text::Counted(keys, "key"),
                         text::Counted(counts.size(), "prefix", "prefixes"), base.key_count,
                         base.prefix_counts.size());
    }
    counts = AsCountedIn(base, counts);
    if (counts != base.prefix_counts) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "{} keys under {} prefixes, and the snapshot has {} under {}", keys,
                              counts.size(), base.key_count, base.prefix_counts.size());
    }
    return fmt::format("{}, {} of {} as in the snapshot", text::Counted(keys, "key"), counts.size(),
                       text::Counted(base.prefix_counts.size(), "prefix", "prefixes"));
  }

  absl::StatusOr<std::string> CheckKnownKeys() {
    if (!unseen_keys_.empty()) {
      return base::MakeStatus(absl::StatusCode::kNotFound, "{} is missing", *unseen_keys_.begin());
    }
    return fmt::format("{} of {} there", options_.known_keys.size(), options_.known_keys.size());
  }

  // A client that comes back with a revision from before must be told to begin anew.
  absl::StatusOr<std::string> CheckOldWatch() {
    const auto watcher = client::Watcher::Create(server_->client(), true);
    watcher->Add({.key = std::string(1, '\0'),
                  .range_end = std::string(1, '\0'),
                  .start_revision = point_.revision});
    etcdserverpb::WatchResponse response;
    int watch = 0;
    RETURN_IF_ERROR(watcher->NextWithin(&response, &watch, kCallTimeout));
    if (response.canceled() && response.compact_revision() > 0) {
      return std::string("compacted, as expected");
    }
    return absl::DataLossError("a watch from before the restore continues without an error");
  }

  absl::StatusOr<std::string> CheckWrite() {
    etcdserverpb::PutRequest put;
    put.set_key("/engram-keeper/drill");
    put.set_value("a drill wrote this");
    const auto answer = server_->client().Call(client::kPut, put, {.timeout = kCallTimeout});
    if (absl::IsResourceExhausted(answer.status()) && point_.base->quota_bytes > 0) {
      return base::MakeStatus(absl::StatusCode::kResourceExhausted,
                              "the restored data fills the cluster's quota of {}: delete keys or "
                              "raise --quota-backend-bytes, then take a snapshot",
                              text::SizeText(point_.base->quota_bytes));
    }
    RETURN_IF_ERROR(answer.status());
    return fmt::format("accepted at rev {}", answer->header().revision());
  }

  bool KeyIsElsewhere() const {
    return options_.encryption_key_elsewhere && options_.encryption_config_file.empty();
  }

  // What etcd does not hold and the API server needs. Whether it could decrypt what is there.
  bool CheckFiles() {
    if (options_.bundle_tar.has_value()) {
      Do("bundle", "bundle", [&] { return CheckBundle(); });
    } else if (options_.bundle_expected) {
      Do("bundle", "bundle", [&]() -> absl::StatusOr<std::string> {
        return absl::NotFoundError(
            "there is none: certificates, manifests and encryption keys would be lost");
      });
    }
    if (encryptions_.empty()) return true;
    if (KeyIsElsewhere()) {
      Do("decryption configuration", "decryption configuration",
         [] { return std::string("not checked: the key is kept elsewhere"); });
      return false;
    }
    return Do("decryption configuration", "decryption configuration",
              [&] { return CheckDecryption(); });
  }

  // Each fault becomes a finding of its own, by its subject's name.
  absl::StatusOr<std::string> CheckBundle() {
    std::set<std::string> needed;
    if (!options_.encryption_key_elsewhere) needed = encryptions_;
    ASSIGN_OR_RETURN(const bundle::Report report,
                     bundle::Check(*options_.bundle_tar, {.now = clock_.Wall(),
                                                          .endpoints = options_.endpoints,
                                                          .value_prefixes = needed}));
    std::string faults;
    for (const bundle::Finding& finding : report.findings) {
      if (finding.level != bundle::Finding::Level::kFailed) continue;
      faults += fmt::format("{}{}: {}", faults.empty() ? "" : "; ", finding.subject, finding.text);
      report_.findings.push_back(finding.subject);
    }
    if (!faults.empty()) return absl::DataLossError(faults);
    return fmt::format("{} certificates{}", report.certificates,
                       report.first_expiry_days.has_value()
                           ? fmt::format(", the first expires in {} d", *report.first_expiry_days)
                           : std::string());
  }

  absl::StatusOr<std::string> CheckDecryption() {
    std::string names;
    for (const std::string& name : encryptions_) names += (names.empty() ? "" : ", ") + name;
    ASSIGN_OR_RETURN(encryption_config_, EncryptionConfig());
    if (encryption_config_.empty()) {
      return base::MakeStatus(absl::StatusCode::kNotFound,
                              "values are encrypted ({}), and there is no encryption "
                              "configuration: no API server could read them",
                              names);
    }
    ASSIGN_OR_RETURN(const bundle::Report report,
                     bundle::CheckPaths({encryption_config_},
                                        {.now = clock_.Wall(), .value_prefixes = encryptions_}));
    for (const bundle::Finding& finding : report.findings) {
      if (finding.level == bundle::Finding::Level::kFailed)
        return absl::DataLossError(finding.text);
    }
    RETURN_IF_ERROR(TrySecrets());
    std::string text = fmt::format("{}: present", names);
    for (const bundle::KmsPlugin& plugin : report.kms) {
      if (plugin.key_id.empty()) continue;
      text += fmt::format("; KMS provider `{}` responds, with key {}", plugin.name, plugin.key_id);
    }
    return text;
  }

  // A key of the right name may have another secret: most clusters call theirs `key1`. The report
  // is stored in the clear, so it names no value.
  absl::Status TrySecrets() {
    ASSIGN_OR_RETURN(const std::string config, base::ReadFile(files_, encryption_config_));
    ASSIGN_OR_RETURN(const TryKeys try_keys, options_.load_keys(config));
    std::set<std::string> wrong;
    uint64_t values = 0;
    RETURN_IF_ERROR(VisitKeys([&](std::string_view key, std::string_view value) {
      if (text::RecordedPrefixOf(key, value).empty() || value.starts_with("k8s:enc:kms:") ||
          !absl::IsPermissionDenied(try_keys(key, value))) {
        return;
      }
      ++values;
      text::AddEncryptionPrefix(key, value, &wrong);
    }));
    if (values == 0) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "the secret of {} does not decrypt {}: is this another cluster's "
                            "encryption configuration, or was the secret replaced?",
                            fmt::join(wrong, ", "), text::Counted(values, "value"));
  }

  // The file that was given, or the one in the bundle, put into the scratch folder; empty: none.
  absl::StatusOr<std::string> EncryptionConfig() {
    if (!options_.encryption_config_file.empty()) return options_.encryption_config_file;
    if (!options_.bundle_tar.has_value()) return std::string();
    ASSIGN_OR_RETURN(const bundle::Contents contents, bundle::Contents::Read(*options_.bundle_tar));
    const std::vector<bundle::Document> configs = bundle::EncryptionConfigsOf(contents);
    if (configs.empty()) return std::string();
    const std::string path = base::JoinPath(options_.scratch_dir, "encryption.yaml");
    RETURN_IF_ERROR(base::WriteFileAtomically(files_, path,
                                              contents.files().at(configs[0].path).content, 0600));
    return path;
  }

  void CheckKube() {
    KubeOptions kube{.program = options_.kube_apiserver,
                     .etcd_endpoint = kClientUrl,
                     .scratch_dir = options_.scratch_dir,
                     .encryption_config_file = encryption_config_,
                     .start_timeout = options_.start_timeout};
    std::unique_ptr<KubeApiserver> apiserver;
    const bool ready =
        Do("kube-apiserver ready", "kube-apiserver", [&]() -> absl::StatusOr<std::string> {
          ASSIGN_OR_RETURN(apiserver, KubeApiserver::Start(files_, clock_, kube));
          return apiserver->version();
        });
    if (!ready) return;
    report_.api_server_started = true;
    Do("objects", "undecodable objects", [&]() -> absl::StatusOr<std::string> {
      ASSIGN_OR_RETURN(const KubeObjects objects, apiserver->ListEverything());
      if (objects.failures.empty()) {
        return fmt::format(
            "{} objects of {} kinds decoded, 0 undecodable · {} Secrets read · {} "
            "CRDs{}{}",
            objects.objects, objects.kinds, objects.secrets, objects.crds,
            objects.skipped.empty() ? "" : " · not checked, served or converted by others: ",
            fmt::join(objects.skipped, ", "));
      }
      std::string text;
      for (const std::string& failure : objects.failures) {
        text += (text.empty() ? "" : "; ") + failure;
      }
      return absl::DataLossError(text);
    });
    Do("informers relist", "revision",
       [&] { return apiserver->CheckInformer(catalog::NewestRevision(inventory_)); });
    if (options_.control_plane.Any()) CheckControlPlane(apiserver->api());
  }

  void CheckControlPlane(const apiserver::Client& api) {
    std::unique_ptr<ControlPlane> plane;
    const bool started =
        Do("control plane starts", "control plane", [&]() -> absl::StatusOr<std::string> {
          ASSIGN_OR_RETURN(plane,
                           ControlPlane::Start(files_, clock_, api, options_.control_plane,
                                               options_.scratch_dir, options_.start_timeout));
          return std::string("started");
        });
    if (!started) return;
    if (!options_.control_plane.kwok.empty()) {
      Do("nodes register again", "nodes", [&] { return plane->CheckNodes(); });
    }
    if (!options_.control_plane.controller_manager.empty()) {
      Do("a Deployment reconciles", "controllers", [&] { return plane->CheckDeployment(); });
    }
  }

  base::Files& files_;
  base::Clock& clock_;
  base::Random& random_;
  repository::Fetcher& fetcher_;
  const catalog::Inventory& inventory_;
  const catalog::RestorePoint& point_;
  const Options& options_;
  const std::function<void(const Phase&)>& on_phase_;
  Report report_;
  restore::Plan plan_;
  restore::Report restored_;
  std::unique_ptr<RestoredServer> server_;
  std::set<std::string, std::less<>> unseen_keys_;  // of the known ones
  std::set<std::string> encryptions_;               // how values say that they are encrypted
  std::string encryption_config_;                   // a path; empty: none
};

}  // namespace

absl::StatusOr<Report> Run(base::Files& files, base::Clock& clock, base::Random& random,
                           repository::Fetcher& fetcher, const catalog::Inventory& inventory,
                           const catalog::RestorePoint& point, const Options& options,
                           const std::function<void(const Phase&)>& on_phase) {
  return Drill(files, clock, random, fetcher, inventory, point, options, on_phase).Run();
}

}  // namespace drill
