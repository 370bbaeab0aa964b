#include "history/objects.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <set>
#include <system_error>
#include <utility>

#include "base/status.h"
#include "bundle/descriptor.h"
#include "catalog/windows.h"
#include "history/context.h"
#include "history/histories.h"
#include "kube/secrets.h"
#include "repository/audit.h"
#include "text/escape.h"
#include "text/format.h"

namespace history {
namespace {

constexpr size_t kEncryptionConfigBytesMax = size_t{1} << 20;

absl::Status AddKeysOfFile(const std::string& file, kube::Decrypter& decrypter) {
  if (file.empty()) return absl::OkStatus();
  const auto content = ReadNamedFile(file, kEncryptionConfigBytesMax);
  RETURN_IF_ERROR(base::Annotate(content.status(), "--encryption-config"));
  return base::Annotate(decrypter.AddConfig(*content), "--encryption-config " + text::Escape(file));
}

void AddKeysOfBundle(const Context& context, const Backups& backups, const catalog::Object& bundle,
                     kube::Decrypter& decrypter) {
  RecordingFetcher fetcher(context, backups);
  const absl::StatusOr<std::string> tar = fetcher.FetchBytes(bundle);
  const absl::Status added = tar.ok() ? decrypter.AddBundle(*tar) : tar.status();
  if (added.ok()) return;
  context.messages.Warn(fmt::format("cannot read the encryption configuration of {}: {}",
                                    bundle.name, base::Message(added)));
}

// Those with different content, the newest last.
std::vector<const catalog::Object*> DistinctBundles(const catalog::Inventory& inventory) {
  std::vector<const catalog::Object*> bundles;
  std::set<std::string> digests;
  for (auto object = inventory.objects.rbegin(); object != inventory.objects.rend(); ++object) {
    if (object->kind == catalog::Kind::kBundle && object->Available() &&
        digests.insert(object->plain_sha256).second) {
      bundles.push_back(&*object);
    }
  }
  std::stable_sort(bundles.begin(), bundles.end(),
                   [](const auto* a, const auto* b) { return a->last_seen.to < b->last_seen.to; });
  return bundles;
}

}  // namespace

bool ObjectFilter::Matches(const kube::ObjectKey& key) const {
  if (resource.has_value() && !key.Is(resource->group, resource->plural)) return false;
  if (!name.empty() && key.name != name) return false;
  return ns.empty() || key.ns == ns || (key.IsNamespace() && key.name == ns);
}

kube::ObjectKey ObjectFilter::Key() const {
  const kube::Resource type = resource.value_or(kube::Resource());
  return {.group = type.group, .resource = type.plural, .ns = ns, .name = name};
}

absl::StatusOr<std::string> ReadNamedFile(const std::string& path, size_t bytes_max) {
  const bundle::Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string content;
  while (content.size() <= bytes_max) {
    char buffer[16384];
    const ssize_t size = file.open() ? ::read(file.get(), buffer, sizeof buffer) : -1;
    if (size == 0) return content;
    if (size < 0) {
      const std::string why = std::generic_category().message(errno);
      return Failure(kUsage, fmt::format("cannot read {}: {}", text::Escape(path), why));
    }
    content.append(buffer, static_cast<size_t>(size));
  }
  return Failure(
      kUsage, fmt::format("{} is larger than {}", text::Escape(path), text::SizeText(bytes_max)));
}

absl::StatusOr<OpenedPoint> OpenPoint(const Context& context, const Backups& backups,
                                      const catalog::RestorePoint& point) {
  OpenedPoint opened;
  ASSIGN_OR_RETURN(opened.folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  RecordingFetcher fetcher(context, backups);
  auto db = restore::Moment::Open(context.env.files, context.env.clock, context.env.random, fetcher,
                                  backups.inventory(), point, opened.folder->path());
  if (!db.ok()) return ops::RestoreFailure(db.status());
  opened.db = *std::move(db);
  if (!opened.db.caveat().empty()) context.messages.Note("proof: " + opened.db.caveat());
  return opened;
}

absl::StatusOr<catalog::Timeline> FindTimeline(const Backups& backups, const std::string& name) {
  ASSIGN_OR_RETURN(const std::optional<catalog::Timeline> named, ParseTimeline(name));
  const std::vector<catalog::Timeline>& timelines = backups.inventory().timelines;
  if (timelines.empty()) return absl::NotFoundError("there are no backups");
  const catalog::Timeline timeline = named.value_or(timelines.back());
  if (std::count(timelines.begin(), timelines.end(), timeline) == 0) {
    return absl::NotFoundError("there is no timeline " + timeline.Name());
  }
  return timeline;
}

ObjectReader::ObjectReader(const Context& context, const Backups& backups, ObjectOptions options)
    : context_(context),
      backups_(backups),
      options_(std::move(options)),
      untried_bundles_(DistinctBundles(backups.inventory())) {
  std::string& prefix = options_.etcd_prefix;
  if (!prefix.starts_with('/')) prefix.insert(0, "/");
  while (prefix.ends_with('/')) prefix.pop_back();
}

absl::StatusOr<ObjectReader> ObjectReader::Open(const Context& context, const Backups& backups,
                                                ObjectOptions options) {
  if (options.show_secrets) {
    const absl::Status audited =
        repository::Audit(context.env, context.config,
                          "show the data of Secrets of " + context.cluster.name, "allowed");
    RETURN_IF_ERROR(
        WithExit(kUsage, base::Annotate(audited, "--show-secrets needs the audit log")));
  }
  ObjectReader reader(context, backups, std::move(options));
  RETURN_IF_ERROR(AddKeysOfFile(reader.options_.encryption_config_file, reader.decrypter_));
  return reader;
}

std::optional<kube::ObjectKey> ObjectReader::ParseKey(std::string_view etcd_key) const {
  return kube::ParseKey(etcd_key, options_.etcd_prefix);
}

std::string ObjectReader::EtcdKey(const kube::ObjectKey& key) const {
  return kube::EtcdKey(key, options_.etcd_prefix);
}

absl::StatusOr<kube::Object> ObjectReader::Read(const kube::ObjectKey& key, std::string_view value,
                                                int64_t revision,
                                                const kube::DecodeOptions& decode) {
  while (true) {
    auto object = decrypter_.Read(EtcdKey(key), value, revision, decode);
    if (!LoadMoreKeys(object.status())) return object;
  }
}

absl::StatusOr<std::string> ObjectReader::Decrypt(std::string_view etcd_key,
                                                  std::string_view value) {
  while (true) {
    auto plain = decrypter_.Decrypt(etcd_key, value);
    if (!LoadMoreKeys(plain.status())) return plain;
  }
}

bool ObjectReader::LoadMoreKeys(const absl::Status& failure) {
  if (!absl::IsPermissionDenied(failure) || untried_bundles_.empty()) return false;
  AddKeysOfBundle(context_, backups_, *untried_bundles_.back(), decrypter_);
  untried_bundles_.pop_back();
  return true;
}

absl::StatusOr<nlohmann::json> ObjectReader::Show(const kube::ObjectKey& key,
                                                  std::string_view value, int64_t revision) {
  auto object = Read(key, value, revision);
  const std::string name = text::Escape(kube::DisplayName(key));
  RETURN_IF_ERROR(
      base::Annotate(object.status(), fmt::format("{} at revision {}", name, revision)));
  if (const std::string omissions = kube::Omissions(*object); !omissions.empty()) {
    // The versions of one object usually lack the same fields.
    const std::string warning = fmt::format("{}: {}", name, omissions);
    if (std::exchange(last_omission_, warning) != warning) context_.messages.Warn(warning);
  }
  if (!options_.show_managed_fields) kube::EraseAt(object->json, "metadata.managedFields");
  return std::move(object->json);
}

void ObjectReader::Conceal(nlohmann::json& before, nlohmann::json& after) {
  if (!options_.show_secrets && kube::HideSecrets(before, after)) TellOfHiding();
}

bool ObjectReader::Withholds(std::string_view etcd_key, std::string_view value) const {
  constexpr std::string_view kFolder = "/secrets/";
  if (options_.show_secrets || etcd_key.find(kFolder) == std::string_view::npos) return false;
  for (const std::string_view root : {kube::kDefaultRoot, std::string_view(options_.etcd_prefix)}) {
    if (etcd_key.starts_with(root) && etcd_key.substr(root.size()).starts_with(kFolder))
      return true;
  }
  // The API server may have a prefix that the command was not told.
  const auto object = kube::Decode(value, {.metadata_only = true});
  return object.ok() && kube::IsSecret(object->json);
}

void ObjectReader::TellOfHiding() {
  if (!std::exchange(told_of_hiding_, true)) {
    context_.messages.Note(
        "the data of Secrets is hidden; --show-secrets shows it, and is audited");
  }
}

void ObjectReader::AddCrd(const std::string& etcd_key, std::string_view value,
                          std::vector<kube::Resource>* resources) {
  const std::optional<kube::ObjectKey> key = ParseKey(etcd_key);
  if (!key.has_value()) return;
  const auto crd = Read(*key, value, 0);
  if (!crd.ok()) {
    context_.messages.Warn(
        fmt::format("{}: {}", text::Escape(kube::DisplayName(*key)), base::Message(crd.status())));
  } else if (auto resource = kube::ResourceOfCrd(crd->json)) {
    resources->push_back(*std::move(resource));
  }
}

absl::StatusOr<kube::Resource> ObjectReader::FindResource(
    const std::string& type, const catalog::Timeline& timeline,
    const std::vector<const OpenedPoint*>& points) {
  std::vector<kube::Resource> custom;
  absl::StatusOr<kube::Resource> found = kube::FindResource(type, custom);
  if (found.ok()) return found;

  const std::string prefix =
      EtcdKey({.group = "apiextensions.k8s.io", .resource = "customresourcedefinitions"});
  for (const OpenedPoint* point : points) {
    ASSIGN_OR_RETURN(const auto crds, point->db.State([&](std::string_view key) {
      return key.starts_with(prefix);
    }));
    for (const auto& [key, entry] : crds) AddCrd(key, entry.value, &custom);
  }
  found = kube::FindResource(type, custom);
  if (!absl::IsNotFound(found.status())) return found;

  // The newest change of a deleted CRD has no value, so two are needed. With the plural and the
  // group, which is the CRD's name, the index spares reading the whole archive.
  std::vector<restore::HistoryQuery> queries = {
      {.timeline = timeline, .prefix = prefix, .values_max = 2}};
  if (type.find('.') != std::string::npos) {
    queries.insert(queries.begin(),
                   {.timeline = timeline, .keys = {prefix + type}, .values_max = 2});
  }
  for (const restore::HistoryQuery& query : queries) {
    ASSIGN_OR_RETURN(const restore::Histories histories, LoadHistories(context_, backups_, query));
    for (const auto& [key, changes] : histories) {
      const auto last = std::find_if(changes.rbegin(), changes.rend(), [](const auto& change) {
        return !change.deleted && change.value.has_value();
      });
      if (last != changes.rend()) AddCrd(key, last->value.value_or(""), &custom);
    }
    found = kube::FindResource(type, custom);
    if (!absl::IsNotFound(found.status())) break;
  }
  return found;
}

absl::StatusOr<ObjectFilter> ObjectReader::Resolve(const ObjectQuery& query,
                                                   const catalog::Timeline& timeline,
                                                   const std::vector<const OpenedPoint*>& points) {
  ObjectFilter filter{.ns = query.ns};
  ASSIGN_OR_RETURN(filter.selector, kube::Selector::Parse(query.selector));
  if (query.name.empty()) return filter;

  const size_t slash = query.name.find('/');
  if (slash != std::string::npos) filter.name = query.name.substr(slash + 1);
  if (slash == 0 || query.name.ends_with('/') || filter.name.find('/') != std::string::npos) {
    return base::MakeStatus(absl::StatusCode::kNotFound,
                            "\"{}\" is not of the form TYPE/NAME, such as deployment/web",
                            text::Escape(query.name));
  }
  ASSIGN_OR_RETURN(kube::Resource resource,
                   FindResource(query.name.substr(0, slash), timeline, points));
  if (!resource.namespaced) filter.ns.clear();
  if (resource.namespaced && !filter.name.empty() && filter.ns.empty()) filter.ns = "default";
  filter.resource = std::move(resource);
  return filter;
}

}  // namespace history
