#include "auth/options.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>

#include "auth/jwt.h"
#include "base/files.h"
#include "base/go_text.h"
#include "base/split.h"
#include "base/status.h"

namespace auth {
namespace {

using Settings = std::map<std::string_view, std::string_view>;

constexpr uint64_t kKeyFileBytesMax = 1 << 20;

// Removes a setting; empty if there is none.
std::string_view TakeSetting(Settings& settings, std::string_view name) {
  const auto setting = settings.extract(name);
  return setting.empty() ? std::string_view() : setting.mapped();
}

absl::StatusOr<std::string> ReadKeyFile(base::Files& files, Settings& settings,
                                        std::string_view name) {
  const std::string path(TakeSetting(settings, name));
  if (path.empty()) return std::string();
  if (const auto info = files.Stat(path); info.ok() && info->size_bytes > kKeyFileBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: {} is larger than 1 MiB", name,
                            path);
  }
  auto text = base::ReadFile(files, path);
  if (!text.ok()) return base::Annotate(text.status(), name);
  return text;
}

absl::StatusOr<std::shared_ptr<const Jwt>> MakeJwt(Settings& settings, base::Files& files) {
  const std::string_view ttl_text = TakeSetting(settings, "ttl");
  const auto ttl = base::ParseGoDuration(ttl_text.empty() ? "5m" : ttl_text);
  if (!ttl) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "ttl {} is not a duration such as 5m", base::GoQuote(ttl_text));
  }
  SignerKeys keys;
  ASSIGN_OR_RETURN(keys.private_key, ReadKeyFile(files, settings, "priv-key"));
  ASSIGN_OR_RETURN(keys.public_key, ReadKeyFile(files, settings, "pub-key"));
  ASSIGN_OR_RETURN(Signer signer, Signer::Create(TakeSetting(settings, "sign-method"), keys));
  return std::make_shared<const Jwt>(std::move(signer), *ttl);
}

}  // namespace

absl::StatusOr<Options> ParseTokenFlag(std::string_view flag, base::Files& files,
                                       std::vector<std::string>* ignored) {
  const std::string_view type = flag.substr(0, flag.find(','));
  Settings settings;
  for (const std::string_view part :
       base::SplitAtCommas(flag.substr(std::min(type.size() + 1, flag.size())))) {
    if (std::count(part.begin(), part.end(), '=') != 1)
      return absl::InvalidArgumentError("write each option as NAME=VALUE");
    const std::string_view name = part.substr(0, part.find('='));
    if (!settings.emplace(name, part.substr(name.size() + 1)).second) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "option {} is given twice",
                              base::GoQuote(name));
    }
  }

  Options options;
  if (type == "jwt") {
    options.token_type = TokenType::kJwt;
    ASSIGN_OR_RETURN(options.jwt, MakeJwt(settings, files));
  } else if (type.empty()) {
    options.token_type = TokenType::kNone;
  } else if (type != "simple") {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "unknown token type {}: use simple or jwt", base::GoQuote(type));
  }
  for (const auto& [name, value] : settings) ignored->emplace_back(name);
  return options;
}

}  // namespace auth
