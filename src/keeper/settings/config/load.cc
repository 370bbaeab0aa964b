#include "config/load.h"

#include <algorithm>
#include <cstdlib>
#include <map>

#include "base/log.h"
#include "base/status.h"
#include "base/urls.h"
#include "config/addresses.h"
#include "config/flags.h"
#include "config/keys.h"
#include "config/sections.h"
#include "config/units.h"
#include "vault/key_text.h"

namespace config {
namespace {

constexpr uint64_t kFileBytesMax = uint64_t{1} << 20;
constexpr uint64_t kSpoolBytes = uint64_t{10} << 30;
constexpr uint64_t kSpoolBytesMin = uint64_t{256} << 20;
constexpr const char* kNone = "none";

void ReadRecipients(Fields* fields, Encryption* encryption) {
  std::vector<std::pair<int, std::string>> texts;
  if (fields->Texts("recipients", &texts) && texts.empty()) {
    fields->Fault("recipients", "is an empty list: name at least one, or write `encryption: none`");
  }
  for (const auto& [line, text] : texts) {
    const std::string fault =
        text == kNone ? "`none` is listed beside recipients: give recipients or `none`, not both"
                      : RecipientFault(text);
    if (!fault.empty()) {
      fields->faults().Add(line, fmt::format("{}: {}", fields->PathOf("recipients"), fault));
    }
    encryption->recipients.push_back(text);
  }
  if (texts.size() == 1) {
    fields->faults().Warn(fields->LineOf("recipients"),
                          "one recipient only: if its identity is lost, so is every backup; add an "
                          "offline recovery key");
  }
}

void ReadEncryption(Fields* root, Encryption* encryption) {
  const yaml::Value* value = root->Get("encryption");
  if (value == nullptr) {
    root->Fault(
        "encryption",
        "is missing: give recipients (`engram-keeper keys generate` makes a pair), or write "
        "`encryption: none` to store backups unencrypted");
    return;
  }
  if (value->is_scalar()) {
    if (LowerCase(value->text) != kNone) {
      root->Fault("encryption", "expected recipients or the word none");
    } else {
      root->faults().Warn(root->LineOf("encryption"),
                          "backups are not encrypted: every Secret can be read in the stores");
    }
    return;
  }
  Fields fields(&root->faults(), value, "encryption", value->line);
  if (value->is_map() && !fields.Has("recipients")) {
    fields.Fault("recipients", "is missing: name at least one, or write `encryption: none`");
  }
  ReadRecipients(&fields, encryption);
  if (fields.Has(kNone)) {
    fields.Fault(kNone,
                 "`none` cannot be combined with other settings: write `encryption: none` alone");
  }
  fields.Path("identity_file", &encryption->identity_file);
}

void ReadSignerList(Fields* root, const char* key, std::vector<std::string>* signers) {
  std::vector<std::pair<int, std::string>> texts;
  root->Texts(key, &texts);
  for (const auto& [line, text] : texts) {
    std::optional<std::string> signer = SignerText(text);
    if (!signer) {
      root->faults().Add(line, std::string(key) +
                                   ": expected the public line of a signing key file, "
                                   "`engram-signing-public-1 ` and base64");
      continue;
    }
    signers->push_back(*std::move(signer));
  }
}

void ReadSigners(Fields* root, Config* config) {
  root->Path("signing_key_file", &config->signing_key_file);
  ReadSignerList(root, "trusted_signers", &config->trusted_signers);
  ReadSignerList(root, "revoked_signers", &config->revoked_signers);
  if (std::string text; root->Text("kit_signer", &text)) {
    config->kit_signer = SignerText(text).value_or("");
    if (config->kit_signer.empty())
      root->Fault("kit_signer", "expected the key on the line `kit-signer` of the recovery kit");
  }
  if (!root->Has("signing_key_file") && !root->Has("trusted_signers") && !root->Has("kit_signer")) {
    root->Fault("signing_key_file",
                "is missing: the key that signs the log (`engram-keeper keys generate --signing "
                "FILE`); a host that only reads gives trusted_signers instead");
  }
}

// Reads the key `listen`. Returns whether other hosts can reach the address that it gives.
bool ReadAddress(Fields* fields, std::string* listen) {
  if (!fields->Text("listen", listen)) return false;
  // As in Go programs, no host means every interface. A bare port stays on this host.
  if (listen->starts_with(':')) listen->insert(0, "0.0.0.0");
  if (listen->find_first_not_of("0123456789") == std::string::npos) {
    listen->insert(0, "127.0.0.1:");
  }
  const absl::StatusOr<base::Url> url = base::ParseUrl("http://" + *listen);
  if (!url.ok() || !base::IsBindable(*url) || url->port.size() > 5 ||
      std::stoi(url->port) > 65535) {
    fields->Fault("listen", fmt::format("`{}` is not IP:PORT or localhost:PORT", *listen));
    return false;
  }
  return url->host != "localhost" && url->host != "::1" && !url->host.starts_with("127.");
}

void ReadListen(Fields* root, Config* config) {
  config->listen = "127.0.0.1:9380";
  if (!ReadAddress(root, &config->listen)) return;
  root->faults().Warn(
      root->LineOf("listen"),
      fmt::format("{} can be reached from other hosts: the metrics reveal cluster and store names",
                  config->listen));
}

void ReadDashboard(Fields* root, Config* config) {
  const yaml::Value* value = root->Get("dashboard");
  if (value == nullptr) return;
  Fields fields(&root->faults(), value, "dashboard", value->line);
  Dashboard& dashboard = config->dashboard.emplace();
  const bool reachable = ReadAddress(&fields, &dashboard.listen);
  if (dashboard.listen == config->listen) {
    fields.Fault("listen", "is also the address of the metrics: choose another port");
  }

  fields.Path("token_file", &dashboard.token_file);
  if (value->is_map() && !fields.Has("token_file")) {
    fields.Fault("token_file", "is missing: create one with `openssl rand -hex 32`, mode 0600");
  }
  std::vector<std::pair<int, std::string>> hosts;
  fields.Texts("hosts", &hosts);
  for (const auto& [line, host] : hosts) {
    if (host.find_first_of(":/* ") != std::string::npos) {
      fields.faults().Add(
          line, fmt::format("dashboard.hosts: `{}`: give a host name, without scheme, port or "
                            "wildcard",
                            host));
    }
    dashboard.hosts.push_back(LowerCase(host));
  }

  Fields tls(&root->faults(), fields.Get("tls"), "dashboard.tls", fields.LineOf("tls"));
  tls.Path("cert_file", &dashboard.cert_file);
  tls.Path("key_file", &dashboard.key_file);
  if (fields.Has("tls") && !(tls.Has("cert_file") && tls.Has("key_file"))) {
    fields.Fault("tls", "needs both cert_file and key_file");
  }
  if (reachable && !fields.Has("tls")) {
    fields.faults().Warn(fields.LineOf("listen"),
                         fmt::format("the dashboard on {} can be reached from other hosts without "
                                     "TLS: its token and data travel unencrypted",
                                     dashboard.listen));
  }
}

// The entries of a list of maps; `read` gets each with its path.
template <typename Read>
void ReadList(Fields* root, std::string_view key, const Read& read) {
  const yaml::Value* value = root->Get(key);
  if (value == nullptr || !value->is_sequence() || value->items.empty()) {
    root->Fault(key, value == nullptr ? "is missing: a list of at least one"
                                      : "expected a list of at least one");
    return;
  }
  for (size_t i = 0; i < value->items.size(); ++i) {
    const yaml::Value& item = value->items[i];
    Fields fields(&root->faults(), &item, fmt::format("{}[{}]", key, i), item.line);
    read(&fields);
  }
}

// Notes a name; a second use is a fault that says where the first is.
void NoteName(Fields* fields, const std::string& name, std::map<std::string, int>* lines) {
  if (name.empty()) return;
  const auto [first, fresh] = lines->emplace(name, fields->LineOf("name"));
  if (!fresh) {
    fields->Fault("name", fmt::format("`{}` is already used in line {}", name, first->second));
  }
}

std::string WithoutSlashes(std::string path) {
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return path;
}

// Two names for one place are one copy, however the status screen counts them.
std::string PlaceOf(const Store& store) {
  if (store.type == Store::Type::kFile) {
    return store.path.empty() ? "" : WithoutSlashes(store.path);
  }
  return fmt::format("{} {} {}", store.endpoint, store.bucket, store.prefix);
}

bool IsBelow(const std::string& path, const std::string& folder) {
  const std::string base = WithoutSlashes(folder);
  return !path.empty() && (WithoutSlashes(path) == base || path.starts_with(base + "/"));
}

void ReadStores(Fields* root, Config* config) {
  std::map<std::string, int> lines;
  std::map<std::string, std::string> places;
  ReadList(root, "stores", [&](Fields* fields) {
    Store store = ReadStore(fields);
    NoteName(fields, store.name, &lines);
    const std::string place = PlaceOf(store);
    const auto [first, fresh] = places.emplace(place, store.name);
    if (!place.empty() && !fresh) {
      fields->faults().Add(
          fields->line(),
          fmt::format("store `{}` has the same location as store `{}`", store.name, first->second));
    }
    if (IsBelow(store.path, config->state_dir)) {
      fields->Fault("path", fmt::format("is inside state_dir, {}, which may be lost at any time",
                                        config->state_dir));
    }
    config->stores.push_back(std::move(store));
  });
}

void ReadClusters(Fields* root, bool needs_endpoints, Config* config) {
  Surroundings surroundings{.needs_endpoints = needs_endpoints};
  for (const Store& store : config->stores) {
    if (!store.name.empty()) surroundings.stores.insert(store.name);
  }
  std::map<std::string, int> lines;
  std::map<std::string, std::string> endpoints;
  ReadList(root, "clusters", [&](Fields* fields) {
    Cluster cluster = ReadCluster(fields, surroundings);
    NoteName(fields, cluster.name, &lines);
    for (const std::string& endpoint : cluster.endpoints) {
      const auto [first, fresh] = endpoints.emplace(endpoint, cluster.name);
      if (fresh) continue;
      fields->faults().Warn(fields->LineOf("endpoints"),
                            fmt::format("clusters `{}` and `{}` share the endpoint {}",
                                        first->second, cluster.name, endpoint));
    }
    config->clusters.push_back(std::move(cluster));
  });
}

void ReadRoot(Fields* root, Config* config) {
  config->state_dir = "/var/lib/engram-keeper";
  root->Path("state_dir", &config->state_dir);
  ReadListen(root, config);
  ReadDashboard(root, config);
  root->Word("log_level", &config->log_level);
  if (config->log_level == "warning") config->log_level = "warn";
  if (config->log_level != "debug" && config->log_level != "info" && config->log_level != "warn" &&
      config->log_level != "error") {
    root->Fault("log_level",
                fmt::format("`{}` is not one of debug, info, warn, error", config->log_level));
  }
  config->spool_bytes_max = kSpoolBytes;
  root->Size("spool_max", kSpoolBytesMin, &config->spool_bytes_max);
  ReadEncryption(root, &config->encryption);
  ReadSigners(root, config);
  ReadStores(root, config);
  root->Flag("chart", &config->chart);
  ReadClusters(root, /*needs_endpoints=*/!config->chart, config);
  if (config->chart && config->clusters.size() > 1) root->Fault("chart", "allows only one cluster");
}

// The parts that depend on the chart's values.
absl::Status TakeVariables(const Variables& variables, Config* config) {
  const auto take = [&](const char* name, std::string* setting) {
    if (std::string value = variables(name); !value.empty()) *setting = std::move(value);
  };
  Cluster& cluster = config->clusters.front();
  ClusterFlags access{.name = cluster.name, .endpoints = cluster.endpoints, .tls = cluster.tls};
  if (const std::string urls = variables("ENGRAM_KEEPER_ENDPOINTS"); !urls.empty())
    access.endpoints = SplitAtCommas(urls);
  if (access.endpoints.empty())
    return absl::InvalidArgumentError("ENGRAM_KEEPER_ENDPOINTS is not set");
  take("ENGRAM_KEEPER_CACERT", &access.tls.ca_file);
  take("ENGRAM_KEEPER_CERT", &access.tls.cert_file);
  take("ENGRAM_KEEPER_KEY", &access.tls.key_file);
  take("ENGRAM_KEEPER_USER", &access.user);
  take("ENGRAM_KEEPER_PASSWORD_FILE", &access.password_file);
  ASSIGN_OR_RETURN(const Cluster given, ClusterOf(access, config->stores.front()));
  cluster.endpoints = given.endpoints;
  cluster.tls = given.tls;
  if (given.user.has_value()) cluster.user = given.user;
  if (cluster.metrics_endpoints.size() != cluster.endpoints.size())
    cluster.metrics_endpoints.clear();

  take("ENGRAM_KEEPER_STATE_DIR", &config->state_dir);
  if (const std::string fault = PathFault(config->state_dir); !fault.empty())
    return absl::InvalidArgumentError("ENGRAM_KEEPER_STATE_DIR: " + fault);
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Loaded> Parse(std::string_view text, std::string_view file,
                             const Variables& variables) {
  absl::StatusOr<std::vector<yaml::Value>> documents =
      yaml::Parse(text, {.bytes_max = kFileBytesMax});
  if (!documents.ok()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}:{}", file,
                            base::Message(documents.status()));
  }
  if (documents->size() != 1) {
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument, "{}:1: {}", file,
        documents->empty() ? "the file is empty" : "the file has several YAML documents; keep one");
  }
  Faults faults(file);
  Loaded loaded;
  {
    Fields root(&faults, &documents->front(), "", 1);
    if (documents->front().is_map()) ReadRoot(&root, &loaded.config);
  }
  RETURN_IF_ERROR(faults.AsStatus());
  if (loaded.config.chart && variables) {
    RETURN_IF_ERROR(base::Annotate(
        TakeVariables(variables, &loaded.config),
        fmt::format("{} has `chart: true`, and the environment does not fit", file)));
  }
  loaded.warnings = faults.Warnings();
  return loaded;
}

absl::StatusOr<Loaded> Load(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
  if (info.is_directory || info.size_bytes > kFileBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}:1: {}", path,
                            info.is_directory ? "is a directory" : "is larger than 1 MiB");
  }
  ASSIGN_OR_RETURN(const std::string text, base::ReadFile(files, path));
  return Parse(vault::AsUtf8(text).view(), path, [](const char* name) {
    const char* const value = std::getenv(name);
    return std::string(value == nullptr ? "" : value);
  });
}

const Store* Config::FindStore(const std::string& name) const {
  const auto found = std::find_if(stores.begin(), stores.end(),
                                  [&](const Store& store) { return store.name == name; });
  return found == stores.end() ? nullptr : &*found;
}

const Cluster* Config::FindCluster(const std::string& name) const {
  const auto found = std::find_if(clusters.begin(), clusters.end(),
                                  [&](const Cluster& cluster) { return cluster.name == name; });
  return found == clusters.end() ? nullptr : &*found;
}

}  // namespace config
