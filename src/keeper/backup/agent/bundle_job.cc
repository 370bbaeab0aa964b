#include "agent/bundle_job.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "base/cpu_time.h"
#include "base/log.h"
#include "base/status.h"
#include "base/time_text.h"
#include "bundle/needs.h"
#include "bundle/take.h"
#include "catalog/bundles.h"
#include "config/kubeadm.h"
#include "depot/sealed_file.h"
#include "text/escape.h"

namespace agent {
namespace {

constexpr base::Duration kBundleRetryAfter = std::chrono::seconds(10);
// Between two looks at the files: at least this, and so many times the CPU time of the last.
constexpr base::Duration kLookAtFilesEvery = std::chrono::seconds(5);
constexpr int kLookAtFilesFactor = 500;
// A changed file waits at most so long for the others to stop changing.
constexpr base::Duration kFilesSettleWithin = std::chrono::seconds(20);
constexpr size_t kLackBytesMax = 512;

// With its configuration, a rebuilt host needs the files that this names for the cluster, and no
// other host has them. Not the keeper's keys, and not the right to delete.
void AddKeeperFiles(const Context& context, std::vector<std::string>* paths) {
  const config::Config& config = context.config;
  const auto is_config = [](const std::string& path) { return path.ends_with("/keeper.yaml"); };
  if (config.encryption.none() || std::ranges::none_of(*paths, is_config)) return;
  const auto add = [&](const std::string& path) {
    if (!path.empty() && base::Exists(context.env.files, path)) paths->push_back(path);
  };
  const auto add_secret = [&](const config::Secret& secret) {
    if (secret.source == config::Secret::Source::kFile) add(secret.where);
  };
  for (const std::string& name : context.cluster.stores) {
    const config::Store& store = *config.FindStore(name);
    if (store.credentials.where != store.prune_credentials_file) add_secret(store.credentials);
    add(store.ca_file);
  }
  add_secret(context.cluster.heartbeat_url);
}

absl::StatusOr<bundle::Taken> TakeHostFiles(const Context& context, bundle::Sink sink) {
  if (context.env.host != nullptr) return context.env.host->TakeFiles(sink);
  const auto was_removed = [](const std::string& path) {
    struct stat info {};
    return config::IsOptionalKubeconfig(path) && ::lstat(path.c_str(), &info) != 0 &&
           errno == ENOENT;
  };
  ASSIGN_OR_RETURN(auto paths, bundle::PathsToBundle(context.cluster.bundle.paths));
  if (paths.size() > 1) std::erase_if(paths, was_removed);
  AddKeeperFiles(context, &paths);
  return bundle::Take(paths, sink);
}

// What an incomplete bundle lacks; empty: nothing.
std::string LackOf(const bundle::Taken& taken, const bundle::Report& report) {
  std::string lack;
  if (!taken.missing.empty()) {
    lack = fmt::format("{} {}", taken.missing[0].path, taken.missing[0].what);
  } else if (!report.missing.empty()) {
    lack = fmt::format("the control plane needs {}", report.missing[0]);
  }
  return text::Escape(lack.substr(0, kLackBytesMax));
}

// Sets what the catalog judges a bundle by.
void SetContents(const bundle::Taken& taken, const bundle::Report& report,
                 catalog::Object* object) {
  object->encryptions = report.keys;
  object->encryptions.insert(std::string(catalog::kNoEncryption));
  object->programs = report.programs;
  if (report.programs.empty()) object->programs.insert(std::string(catalog::kNoProgram));
  object->key_count = taken.files;
  object->strain = LackOf(taken, report);
}

}  // namespace

BundleJob::BundleJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers,
                     std::function<std::set<std::string>()> encryptions)
    : context_(context),
      tracker_(tracker),
      writers_(writers),
      encryptions_(std::move(encryptions)) {}

void BundleJob::Step() {
  if (context_.cluster.bundle.paths.empty()) return;
  if (context_.env.clock.Monotonic() >= due_.load() || FilesHaveNews()) Log(Take());
}

// A key may be added, used and removed again between two scheduled bundles. And a node that is
// recovered with the image or the first key of an hour ago does not fit the others.
bool BundleJob::FilesHaveNews() {
  const base::Clock& clock = context_.env.clock;
  const base::Duration began = clock.Monotonic();
  const std::set<std::string> in_use = encryptions_();
  if (std::exchange(looked_for_, in_use) == in_use && began < look_at_) return false;

  const base::Duration cpu_before = base::ThreadCpuTime();
  std::string tar;
  const auto taken = TakeHostFiles(context_, [&](std::string_view bytes) {
    tar += bytes;
    return absl::OkStatus();
  });
  const auto report = taken.ok() ? bundle::CheckFilesOnly(tar) : taken.status();
  const auto setup = report.ok() ? bundle::SetupDigests(tar) : report.status();
  // The clock bounds it, so that a simulation does not depend on the real CPU.
  const base::Duration cost =
      std::min(base::ThreadCpuTime() - cpu_before, clock.Monotonic() - began);
  look_at_ = began + std::max(kLookAtFilesEvery, kLookAtFilesFactor * cost);

  const base::MutexLock lock(mutex_);
  if (!setup.ok() || !last_.has_value()) return false;  // the scheduled bundle reports it
  catalog::Object next;
  SetContents(*taken, *report, &next);
  if (!catalog::KeysNotIn(*last_, report->keys).empty()) return true;
  if (!last_->strain.empty() && next.strain.empty()) return true;

  // Not halfway through a renewal, nor while manifests are moved away to restart their pods.
  const bool settled = HasChangeThatLasts(*setup, began) || seen_setup_ == *setup;
  seen_setup_ = *setup;
  if (!next.strain.empty() || catalog::HasShrunk(next, *last_)) return false;
  // A deletion alone is no news: it may be the mistake that the last bundle has to undo.
  const bool changed =
      !std::ranges::includes(last_setup_, *setup) || catalog::HasShrunk(*last_, next);
  if (changed && !settled) look_at_ = began + kLookAtFilesEvery;
  return changed && settled;
}

bool BundleJob::HasChangeThatLasts(const bundle::Digests& setup, base::Duration now) {
  const auto has = [](const bundle::Digests& digests, const auto& file) {
    const auto found = digests.find(file.first);
    return found != digests.end() && found->second == file.second;
  };
  std::map<std::string, base::Duration> since;
  bool lasts = false;
  for (const auto& file : setup) {
    const base::Duration at = has(seen_setup_, file) ? seen_since_.at(file.first) : now;
    since[file.first] = at;
    lasts = lasts || (!has(last_setup_, file) && now - at >= kFilesSettleWithin);
  }
  seen_since_ = std::move(since);
  return lasts;
}

absl::StatusOr<BundleResult> BundleJob::Take() {
  if (context_.cluster.bundle.paths.empty()) {
    return absl::FailedPreconditionError("the configuration names no bundle paths");
  }
  const base::MutexLock taking(taking_mutex_);
  const base::Duration began = context_.env.clock.Monotonic();
  absl::StatusOr<BundleResult> result = TakeLocked();
  due_ = began + (result.ok() ? context_.cluster.bundle.every : kBundleRetryAfter);
  return result;
}

absl::StatusOr<BundleResult> BundleJob::TakeLocked() {
  const repository::Environment& env = context_.env;
  const std::shared_ptr<ActiveTimeline> timeline = tracker_.current();
  TimelineWriter& writer = *timeline->writer();
  const catalog::Time now = env.clock.Wall();
  BundleResult result;
  catalog::Object& object = result.object;
  object.kind = catalog::Kind::kBundle;
  object.timeline = timeline->id();
  object.host = env.host != nullptr ? env.host->host_name() : repository::HostName();
  object.writer = writers_.writer_id();
  object.keeper_version = ENGRAM_VERSION;
  object.first_seen = object.last_seen = {now, now};
  object.name = writers_.NewName(writer, "bundles/" + base::CompactUtc(now), ".tar.zst",
                                 writers_.NextBundleNumber());

  const std::string path = writer.depot->NewPath(object.name);
  std::string tar;
  const auto fill = [&](vault::Sink& sink) -> absl::Status {
    const auto write = [&](std::string_view bytes) {
      tar += bytes;
      return sink.Write(bytes);
    };
    ASSIGN_OR_RETURN(result.taken, TakeHostFiles(context_, write));
    return absl::OkStatus();
  };
  bundle::Digests setup;
  const auto seal_and_submit = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const vault::Sealed sealed,
                     depot::SealFile(env.files, env.random, path, context_.keys.seal, fill));
    depot::SetSealed(sealed, &object);
    bundle::CheckOptions check{.now = now, .endpoints = context_.cluster.endpoints};
    check.value_prefixes = encryptions_();
    ASSIGN_OR_RETURN(result.report, bundle::Check(tar, check));
    ASSIGN_OR_RETURN(setup, bundle::SetupDigests(tar));
    object.kubernetes_version = result.report.kubernetes_version;
    object.renew_by_seconds = result.report.renew_by_seconds;
    SetContents(result.taken, result.report, &object);
    for (const bundle::KmsPlugin& plugin : result.report.kms) {
      object.kms.push_back({.provider = plugin.name,
                            .version = plugin.version,
                            .endpoint = plugin.endpoint,
                            .key_id = plugin.key_id});
    }
    return writer.depot->Submit(object, path);
  };
  if (absl::Status submitted = seal_and_submit(); !submitted.ok()) {
    env.files.Remove(path).IgnoreError();  // the spool clears it at the next start otherwise
    return submitted;
  }

  bool new_key = false;
  {
    const base::MutexLock lock(mutex_);
    new_key = last_.has_value() && !catalog::KeysNotIn(*last_, result.report.keys).empty();
    last_ = object;
    last_setup_ = std::move(setup);
    certificate_expiry_days_ = result.report.first_expiry_days;
  }
  // Else no single bundle may decrypt both the last snapshot and the changes after it.
  if (new_key) timeline->RequestSnapshot("the encryption configuration has a new key");
  return result;
}

void BundleJob::Log(const absl::StatusOr<BundleResult>& result) const {
  const std::string& cluster = context_.cluster.name;
  if (!result.ok()) {
    LOG_WARN("cannot take a bundle", {"cluster", cluster}, {"error", result.status()});
    return;
  }
  for (const bundle::Trouble& trouble : result->taken.refused) {
    LOG_WARN("not in the bundle", {"cluster", cluster}, {"path", trouble.path},
             {"why", trouble.what});
  }
  for (const bundle::Finding& finding : result->report.findings) {
    if (finding.level == bundle::Finding::Level::kOk) continue;
    LOG_WARN("the bundle check found a problem", {"cluster", cluster}, {"subject", finding.subject},
             {"what", finding.text});
  }
}

std::string BundleJob::kubernetes_version() const {
  const base::MutexLock lock(mutex_);
  return last_.has_value() ? *last_->kubernetes_version : "";
}

void BundleJob::Report(AgentState* out) const {
  const base::MutexLock lock(mutex_);
  out->certificate_expiry_days = certificate_expiry_days_;
}

}  // namespace agent
