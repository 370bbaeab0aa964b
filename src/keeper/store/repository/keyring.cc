#include "repository/keyring.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "base/base64.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"
#include "vault/age.h"

namespace repository {
namespace {

constexpr std::string_view kKeyringPrefix = "keyring-";
constexpr std::string_view kFileKeysPrefix = "filekeys-";
constexpr size_t kKeyringBytesMax = size_t{8} << 20;
constexpr size_t kFileKeysPerKeyring = 100'000;

// With `trusted`, only those that it has signed.
std::vector<Keyring> ReadKeyrings(KitFolders& folders, std::string_view prefix,
                                  const ledger::Trusted* trusted) {
  std::vector<Keyring> keyrings;
  for (const KitFile& file : folders.Read(folders.Names(prefix))) {
    absl::StatusOr<Keyring> keyring = DecodeKeyring(file.line);
    if (keyring.ok() && (trusted == nullptr || folders.IsSignedBy(file, *trusted)))
      keyrings.push_back(*std::move(keyring));
  }
  return keyrings;
}

absl::StatusOr<vault::Secret> UnsealKeyring(const Keyring& keyring,
                                            const std::vector<vault::Identity>& identities) {
  vault::StringSource sealed(keyring.sealed);
  ASSIGN_OR_RETURN(const auto source, vault::AgeSource::Open(identities, sealed));
  std::string text;
  text.reserve(keyring.sealed.size());  // a string that grows would leave the keys behind
  vault::StringSink to_text(&text, kKeyringBytesMax);
  const absl::Status copied = vault::Copy(*source, to_text).status();
  vault::Secret secret(std::move(text));
  RETURN_IF_ERROR(copied);
  return secret;
}

absl::Status StoreKeyring(KitFolders& folders, std::string_view prefix, const Keyring& keyring,
                          const std::vector<vault::Secret>& content, const vault::SigningKey& key) {
  const Environment env = folders.backups().env();
  std::vector<vault::Recipient> parsed;
  for (const std::string& text : keyring.recipients) {
    ASSIGN_OR_RETURN(const vault::Recipient recipient, vault::Recipient::Parse(text));
    parsed.push_back(recipient);
  }
  std::string sealed;
  vault::StringSink to_sealed(&sealed, kKeyringBytesMax);
  ASSIGN_OR_RETURN(const auto sink, vault::AgeSink::Open(parsed, env.random, to_sealed));
  for (const vault::Secret& piece : content) RETURN_IF_ERROR(sink->Write(piece.view()));
  RETURN_IF_ERROR(sink->Finish());
  nlohmann::json fields = {{"recipients", keyring.recipients},
                           {"holds", keyring.holds},
                           {"identities", base::EncodeBase64(sealed)}};
  if (!keyring.objects.empty()) fields["objects"] = keyring.objects;
  return folders
      .Write(std::string(prefix) + base::CompactUtc(env.clock.Wall()), std::move(fields), key)
      .status();
}

}  // namespace

const vault::Identity* FindIdentity(const std::vector<vault::Identity>& identities,
                                    const std::string& recipient) {
  const auto found = std::ranges::find(identities, recipient, [](const vault::Identity& identity) {
    return identity.recipient().ToString();
  });
  return found == identities.end() ? nullptr : &*found;
}

bool AddIdentity(const vault::Identity& identity, std::vector<vault::Identity>* identities) {
  if (std::ranges::count(*identities, identity.recipient(), &vault::Identity::recipient) > 0)
    return false;
  identities->push_back(identity);
  return true;
}

absl::StatusOr<Keyring> DecodeKeyring(std::string_view line) {
  Keyring keyring;
  RETURN_IF_ERROR(ledger::ReadJsonLine(line, [&](ledger::Fields& in) {
    keyring.recipients = in.Texts("recipients");
    keyring.holds = in.Texts("holds");
    keyring.objects = in.Texts("objects", false);
    keyring.sealed = base::DecodeBase64(in.View("identities")).value_or("");
    if (keyring.sealed.empty() || keyring.sealed.size() > 2 * kKeyringBytesMax)
      in.Fault("`identities` is no keyring");
  }));
  return keyring;
}

absl::StatusOr<std::vector<vault::Identity>> OpenKeyring(
    const Keyring& keyring, const std::vector<vault::Identity>& identities) {
  ASSIGN_OR_RETURN(const vault::Secret secret, UnsealKeyring(keyring, identities));
  return vault::ParseIdentities(secret.view());
}

std::vector<vault::Identity> ReadKeyring(KitFolders& folders,
                                         std::vector<vault::Identity> identities) {
  std::vector<vault::Identity> content;
  if (identities.empty()) return content;
  std::vector<Keyring> closed = ReadKeyrings(folders, kKeyringPrefix, nullptr);
  const auto open = [&](const Keyring& keyring) {
    std::vector<vault::Identity> fitting;
    for (const std::string& recipient : keyring.recipients) {
      if (const auto* identity = FindIdentity(identities, recipient)) fitting.push_back(*identity);
    }
    if (fitting.empty()) return false;
    // Anybody can store one that does not open. A backup that needs it says which key is missing.
    for (const vault::Identity& identity :
         OpenKeyring(keyring, fitting).value_or(std::vector<vault::Identity>())) {
      AddIdentity(identity, &identities);
      AddIdentity(identity, &content);
    }
    return true;
  };
  while (std::erase_if(closed, open) > 0) {
  }
  return content;
}

std::set<std::string> OpenedBy(KitFolders& folders, const std::string& recipient,
                               const ledger::Trusted& trusted) {
  std::set<std::string> opened = {recipient};
  std::vector<Keyring> closed = ReadKeyrings(folders, kKeyringPrefix, &trusted);
  const auto open = [&](const Keyring& keyring) {
    const auto is_opened = [&](const std::string& one) { return opened.contains(one); };
    if (std::ranges::none_of(keyring.recipients, is_opened)) return false;
    opened.insert(keyring.holds.begin(), keyring.holds.end());
    return true;
  };
  while (std::erase_if(closed, open) > 0) {
  }
  return opened;
}

absl::Status WriteKeyring(KitFolders& folders, const std::vector<vault::Identity>& identities,
                          const std::vector<std::string>& recipients,
                          const vault::SigningKey& key) {
  Keyring keyring{.recipients = recipients};
  std::vector<vault::Secret> lines;
  for (const vault::Identity& identity : identities) {
    keyring.holds.push_back(identity.recipient().ToString());
    lines.push_back(identity.ToSecret());
    lines.emplace_back(std::string("\n"));
  }
  return StoreKeyring(folders, kKeyringPrefix, keyring, lines, key);
}

absl::Status WriteFileKeys(KitFolders& folders, const std::vector<KeysOfObject>& objects,
                           const std::vector<std::string>& recipients,
                           const vault::SigningKey& key) {
  for (auto next = objects.begin(); next != objects.end();) {
    Keyring keyring{.recipients = recipients};
    std::set<std::string> holds;
    std::vector<vault::Secret> content;
    for (size_t count = 0; next != objects.end() && count < kFileKeysPerKeyring; ++next) {
      keyring.objects.push_back(next->object->stored_sha256);
      holds.insert(next->object->recipients->begin(), next->object->recipients->end());
      content.push_back(vault::EncodeFileKeys(next->keys));
      count += next->keys.size();
    }
    keyring.holds.assign(holds.begin(), holds.end());
    RETURN_IF_ERROR(StoreKeyring(folders, kFileKeysPrefix, keyring, content, key));
  }
  return absl::OkStatus();
}

void ReadFileKeys(KitFolders& folders, const std::vector<vault::Identity>& identities) {
  if (identities.empty()) return;
  for (const Keyring& keyring : ReadKeyrings(folders, kFileKeysPrefix, nullptr)) {
    for (const vault::Identity& holder : identities) {
      // Anybody can store one that does not open. A backup that needs it says that a key is
      // missing.
      const absl::StatusOr<vault::Secret> bytes = UnsealKeyring(keyring, {holder});
      if (!bytes.ok()) continue;
      const auto keys = vault::DecodeFileKeys(bytes->view());
      if (keys.ok()) vault::RememberFileKeys(holder, *keys, keyring.holds);
    }
  }
}

std::set<std::string> ObjectsOpenedBy(KitFolders& folders, const std::set<std::string>& recipients,
                                      const ledger::Trusted& trusted) {
  std::set<std::string> objects;
  for (const Keyring& keyring : ReadKeyrings(folders, kFileKeysPrefix, &trusted)) {
    const auto is_given = [&](const std::string& one) { return recipients.contains(one); };
    if (std::ranges::any_of(keyring.recipients, is_given))
      objects.insert(keyring.objects.begin(), keyring.objects.end());
  }
  return objects;
}

}  // namespace repository
