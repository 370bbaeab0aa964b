#include "ops/authority.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "ops/kit.h"
#include "repository/keyring.h"
#include "text/escape.h"

namespace ops {

Authority::Authority(const Context& context, config::Kit kit, const vault::SigningKey& key)
    : context_(context),
      kit_(std::move(kit)),
      key_(key),
      folders_(repository::Repository::Of(context.env, context.config, context.cluster,
                                          {.cancelled = context.cancelled})) {}

absl::StatusOr<Authority> Authority::Begin(const Context& context, config::Kit kit) {
  const std::optional<vault::SigningKey> key = kit.signing;
  CHECK(key.has_value());
  const std::string& name = context.cluster.name;
  if (repository::OwnerOfBackups(name) != name)
    return Failure(kUsage, fmt::format("`{}` is the name of a cluster's imports", name));
  Authority authority(context, std::move(kit), *key);
  const auto record = repository::ReadKitRecord(authority.folders_, key->verifying_key());
  if (!record.ok()) return WithExit(kUnreachable, record.status());
  authority.record_ = authority.saved_ = record->value_or(repository::KitRecord());
  if (!authority.is_new()) return authority;
  for (const config::Cluster& cluster : context.config.clusters)
    authority.record_.SetStoresOf(cluster.name, PortableStores(context.config, cluster));
  for (const config::KitCluster& cluster : authority.kit_.clusters) {
    if (cluster.name == name || authority.record_.StoresOf(cluster.name).empty())
      authority.record_.SetStoresOf(cluster.name, cluster.stores);
  }
  return authority;
}

absl::StatusOr<Authority> Authority::Open(const Context& context) {
  if (context.kit.empty()) return Failure(kUsage, "give the recovery kit with --kit");
  ASSIGN_OR_RETURN(config::Kit kit, ReadKit(context.env.files, context.kit));
  RETURN_IF_ERROR(CheckCanSign(kit, context.kit));
  if (!context.cluster.unusable.empty()) return Failure(kUnreachable, context.cluster.unusable);
  ASSIGN_OR_RETURN(Authority authority, Begin(context, std::move(kit)));
  if (authority.is_new()) {
    return Failure(kKey, fmt::format("no store of `{}` has a record of {}: if it is that cluster's "
                                     "kit, run `engram-keeper keys upgrade` with it",
                                     context.cluster.name, context.kit));
  }
  RETURN_IF_ERROR(authority.CheckNotReplaced());
  return authority;
}

absl::Status Authority::CheckNotReplaced() const {
  if (!record_.kit_replaced) return absl::OkStatus();
  return Failure(kKey, "this kit was replaced by `keys rotate --stolen`: use the new one");
}

std::vector<std::string> Authority::Recipients() const {
  if (record_.recipient.empty()) return {};
  std::vector<std::string> recipients = {record_.recipient};
  if (!kit_.identities.empty()) recipients.push_back(kit_.identities.back().recipient().ToString());
  for (const std::string& other : record_.other_recipients) {
    if (std::ranges::count(recipients, other) == 0 &&
        !record_.replaced_recipients.contains(other) &&
        repository::FindIdentity(kit_.identities, other) == nullptr) {
      recipients.push_back(other);
    }
  }
  return recipients;
}

// An old identity may open other clusters too, so a recipient that was only added to this one gets
// none. For a kit without an identity, the first recovery recipient stands in.
absl::StatusOr<std::vector<std::string>> Authority::KeyringRecipients() const {
  const auto given = repository::LoadReaderKeys(context_.env, context_.config);
  if (!given.ok()) return WithExit(kKey, given.status());
  std::vector<std::string> recipients;
  for (const std::string& one : Recipients()) {
    if (recipients.size() < 2 || repository::FindIdentity(given->identities, one) != nullptr)
      recipients.push_back(one);
  }
  return recipients;
}

absl::StatusOr<std::vector<vault::Identity>> Authority::Keyring(std::vector<vault::Identity> more) {
  const auto configured = repository::LoadReaderKeys(context_.env, context_.config);
  if (!configured.ok()) return WithExit(kKey, configured.status());
  more.insert(more.end(), configured->identities.begin(), configured->identities.end());
  more.insert(more.end(), kit_.identities.begin(), kit_.identities.end());
  return repository::ReadKeyring(folders_, std::move(more));
}

absl::StatusOr<vault::Identity> Authority::IdentityInUse() {
  ASSIGN_OR_RETURN(const std::vector<vault::Identity> keyring, Keyring({}));
  if (const auto* identity = repository::FindIdentity(keyring, record_.recipient)) return *identity;
  return Failure(kKey, fmt::format("the kit opens no keyring with the identity of the keepers of "
                                   "`{}`: add --identity, or run `engram-keeper keys rotate`",
                                   context_.cluster.name));
}

absl::Status Authority::Keep(const std::vector<vault::Identity>& identities) {
  ASSIGN_OR_RETURN(std::vector<vault::Identity> all, Keyring(identities));
  for (const vault::Identity& identity : identities) repository::AddIdentity(identity, &all);
  // An earlier keyring has those for the kit.
  const size_t withheld = std::erase_if(all, [&](const vault::Identity& identity) {
    return record_.shared_recipients.contains(identity.recipient().ToString()) &&
           !record_.shared_recipients.contains(record_.recipient);
  });
  ASSIGN_OR_RETURN(const std::vector<std::string> recipients, KeyringRecipients());
  const bool is_kept = std::ranges::all_of(recipients, [&](const std::string& recipient) {
    const auto opened = repository::OpenedBy(folders_, recipient, {key_.verifying_key()});
    return std::ranges::all_of(all, [&](const vault::Identity& identity) {
      return opened.contains(identity.recipient().ToString());
    });
  });
  if (is_kept) return absl::OkStatus();
  if (withheld > 0) {
    context_.messages.Note(fmt::format(
        "an earlier identity of `{0}` opens other clusters too, so its keepers do not get it. If "
        "they are to read those backups, run this on one of their hosts: engram-keeper keys rewrap "
        "{0} --yes --identity KIT",
        context_.cluster.name));
  }
  return WithExit(kUnreachable, repository::WriteKeyring(folders_, all, recipients, key_));
}

absl::Status Authority::Save(bool again) {
  if (again || record_ != saved_) {
    const absl::Status written = repository::WriteKitRecord(folders_, key_, saved_, &record_);
    RETURN_IF_ERROR(WithExit(absl::IsAborted(written) ? kUnsafe : kUnreachable, written));
    saved_ = record_;
  }
  for (const std::string& warning : folders_.TakeWarnings()) {
    const auto said = context_.messages.all();
    if (std::ranges::count(said, warning, &Message::text) == 0) context_.messages.Warn(warning);
  }
  return absl::OkStatus();
}

absl::Status CheckCanSign(const config::Kit& kit, const std::string& path) {
  if (kit.signing.has_value()) return absl::OkStatus();
  return Failure(kKey, fmt::format("{} has no signing key: first run `engram-keeper keys upgrade "
                                   "--kit {}`, and use the kit that it writes",
                                   path, text::ShellQuote(path)));
}

Announcement AnnounceCluster(const Context& context, const config::Kit& kit,
                             const config::KitCluster& cluster) {
  Announcement result;
  const auto tell = [&](const config::Cluster& other) -> absl::Status {
    ASSIGN_OR_RETURN(Authority authority,
                     Authority::Begin(ContextFor(context, context.config, other), kit));
    if (authority.is_new()) return absl::NotFoundError("they have no record of the kit");
    authority.record().SetStoresOf(cluster.name, cluster.stores);
    RETURN_IF_ERROR(authority.Save());
    result.kit_in_use.Update(authority.CheckNotReplaced());
    return absl::OkStatus();
  };
  for (const config::Cluster& other : context.config.clusters) {
    const absl::Status told = other.name == cluster.name ? absl::OkStatus() : tell(other);
    if (told.ok()) continue;
    result.reached_all = false;
    context.messages.Warn(fmt::format("the stores of `{}` do not tell where `{}` is: {}",
                                      other.name, cluster.name, base::Message(told)));
  }
  return result;
}

Context ContextFor(const Context& context, const config::Config& config,
                   const config::Cluster& cluster) {
  return {.env = context.env,
          .config = config,
          .cluster = cluster,
          .messages = context.messages,
          .source_flags = context.source_flags,
          .kit = context.kit,
          .cancelled = context.cancelled};
}

}  // namespace ops
