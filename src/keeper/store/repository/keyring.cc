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
constexpr size_t kKeyringBytesMax = size_t{1} << 20;  // about 14,000 identities

// With `trusted`, only those that it has signed.
std::vector<Keyring> ReadKeyrings(KitFolders& folders, const ledger::Trusted* trusted) {
  std::vector<Keyring> keyrings;
  for (const KitFile& file : folders.Read(folders.Names(kKeyringPrefix))) {
    absl::StatusOr<Keyring> keyring = DecodeKeyring(file.line);
    if (keyring.ok() && (trusted == nullptr || folders.IsSignedBy(file, *trusted)))
      keyrings.push_back(*std::move(keyring));
  }
  return keyrings;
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
    keyring.sealed = base::DecodeBase64(in.View("identities")).value_or("");
    if (keyring.sealed.empty() || keyring.sealed.size() > 2 * kKeyringBytesMax)
      in.Fault("`identities` is no keyring");
  }));
  return keyring;
}

absl::StatusOr<std::vector<vault::Identity>> OpenKeyring(
    const Keyring& keyring, const std::vector<vault::Identity>& identities) {
  vault::StringSource sealed(keyring.sealed);
  ASSIGN_OR_RETURN(const auto source, vault::AgeSource::Open(identities, sealed));
  std::string text;
  text.reserve(keyring.sealed.size());  // a string that grows would leave the keys behind
  vault::StringSink to_text(&text, kKeyringBytesMax);
  const absl::Status copied = vault::Copy(*source, to_text).status();
  const vault::Secret secret(std::move(text));
  RETURN_IF_ERROR(copied);
  return vault::ParseIdentities(secret.view());
}

std::vector<vault::Identity> ReadKeyring(KitFolders& folders,
                                         std::vector<vault::Identity> identities) {
  std::vector<vault::Identity> content;
  if (identities.empty()) return content;
  std::vector<Keyring> closed = ReadKeyrings(folders, nullptr);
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
  std::vector<Keyring> closed = ReadKeyrings(folders, &trusted);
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
  const Environment env = folders.backups().env();
  std::vector<vault::Recipient> parsed;
  for (const std::string& text : recipients) {
    ASSIGN_OR_RETURN(const vault::Recipient recipient, vault::Recipient::Parse(text));
    parsed.push_back(recipient);
  }
  std::string sealed;
  vault::StringSink to_sealed(&sealed, kKeyringBytesMax);
  ASSIGN_OR_RETURN(const auto sink, vault::AgeSink::Open(parsed, env.random, to_sealed));
  std::vector<std::string> holds;
  for (const vault::Identity& identity : identities) {
    holds.push_back(identity.recipient().ToString());
    RETURN_IF_ERROR(sink->Write(identity.ToSecret().view()));
    RETURN_IF_ERROR(sink->Write("\n"));
  }
  RETURN_IF_ERROR(sink->Finish());
  return folders
      .Write(std::string(kKeyringPrefix) + base::CompactUtc(env.clock.Wall()),
             {{"recipients", recipients},
              {"holds", holds},
              {"identities", base::EncodeBase64(sealed)}},
             key)
      .status();
}

}  // namespace repository
