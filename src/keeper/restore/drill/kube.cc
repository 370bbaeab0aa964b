#include "drill/kube.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include <algorithm>
#include <map>
#include <set>
#include <thread>
#include <utility>

#include "base/random.h"
#include "base/status.h"

namespace drill {
namespace {

using nlohmann::json;

constexpr base::Duration kApiPoll = std::chrono::milliseconds(200);
constexpr int kInformerSeconds = 5;  // a watch that is too old is told so at once
constexpr long kGone = 410;
constexpr char kDefinitionsPath[] = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

std::string PemOf(EVP_PKEY* key, bool secret) {
  BIO* bio = BIO_new(BIO_s_mem());
  const int written =
      secret ? PEM_write_bio_PrivateKey(bio, key, nullptr, nullptr, 0, nullptr, nullptr)
             : PEM_write_bio_PUBKEY(bio, key);
  char* bytes = nullptr;
  const long n = written == 1 ? BIO_get_mem_data(bio, &bytes) : 0;
  std::string pem(bytes == nullptr ? "" : bytes, static_cast<size_t>(n));
  BIO_free(bio);
  return pem;
}

// Keys for service account tokens; those of the real cluster are not needed to read objects.
absl::Status WriteServiceAccountKeys(base::Files& files, const std::string& secret_path,
                                     const std::string& public_path) {
  EVP_PKEY* key = EVP_RSA_gen(2048);
  const std::string secret = key == nullptr ? "" : PemOf(key, true);
  const std::string open = key == nullptr ? "" : PemOf(key, false);
  EVP_PKEY_free(key);
  if (secret.empty() || open.empty()) return absl::InternalError("cannot generate an RSA key");
  RETURN_IF_ERROR(base::WriteFileAtomically(files, secret_path, secret, 0600));
  return base::WriteFileAtomically(files, public_path, open, 0600);
}

// Sends all connections to webhooks, aggregated APIs and nodes to a socket that does not exist.
json NoEgress() {
  json selections = json::array();
  for (const char* name : {"cluster", "controlplane"}) {
    const json nowhere = {{"uds", {{"udsName", "/dev/null/drills-reach-nothing"}}}};
    selections.push_back(
        {{"name", name},
         {"connection", {{"proxyProtocol", "HTTPConnect"}, {"transport", nowhere}}}});
  }
  return {{"apiVersion", "apiserver.k8s.io/v1beta1"},
          {"kind", "EgressSelectorConfiguration"},
          {"egressSelections", selections}};
}

struct ListedKind {
  std::string path;
  std::string name;
  bool needs_webhook = false;  // some objects may be stored in another version than `path` has
};

// A custom resource in the version in which it is stored, which needs no conversion; no path where
// it is not served at all.
ListedKind KindOfDefinition(const json& definition) {
  const json spec = definition.value("spec", json::object());
  const json status = definition.value("status", json::object());
  ListedKind kind{.name = spec.value("names", json::object()).value("plural", "")};
  std::string listed;
  for (const json& version : spec.value("versions", json::array())) {
    if (version.value("served", false) && (listed.empty() || version.value("storage", false))) {
      listed = version.value("name", "");
    }
  }
  const json conditions = status.value("conditions", json::array());
  const bool established = std::any_of(conditions.begin(), conditions.end(), [](const json& c) {
    return c.value("type", "") == "Established" && c.value("status", "") == "True";
  });
  if (listed.empty() || !established) return kind;
  kind.path = fmt::format("/apis/{}/{}/{}", spec.value("group", ""), listed, kind.name);
  kind.needs_webhook =
      spec.value("conversion", json::object()).value("strategy", "") == "Webhook" &&
      status.value("storedVersions", json::array()) != json::array({listed});
  return kind;
}

// Names of the resources of a group version that can be listed.
absl::StatusOr<std::vector<std::string>> ListableOf(const apiserver::Client& api,
                                                    const std::string& prefix) {
  ASSIGN_OR_RETURN(const json list, api.Get(prefix));
  std::vector<std::string> names;
  for (const json& resource : list.value("resources", json::array())) {
    const std::string name = resource.value("name", "");
    const json verbs = resource.value("verbs", json::array());
    const bool can_list = std::find(verbs.begin(), verbs.end(), "list") != verbs.end();
    if (can_list && name.find('/') == std::string::npos) names.push_back(name);
  }
  return names;
}

// Every kind that is stored in etcd. What cannot be looked into goes to `out`.
absl::StatusOr<std::vector<ListedKind>> StoredKinds(const apiserver::Client& api, bool custom_only,
                                                    KubeObjects* out) {
  // Where these two cannot be listed, that is reported with the other kinds below.
  const auto list = [&](const char* path) { return api.List(path).value_or(std::vector<json>()); };
  std::set<std::string> aggregated;
  for (const json& service : list("/apis/apiregistration.k8s.io/v1/apiservices")) {
    const json spec = service.value("spec", json::object());
    if (!spec.value("service", json()).is_object()) continue;
    aggregated.insert(spec.value("group", "") + "/" + spec.value("version", ""));
  }
  out->skipped.assign(aggregated.begin(), aggregated.end());

  std::vector<ListedKind> kinds;
  std::set<std::string> custom;  // "widgets.example.com"
  for (const json& definition : list(kDefinitionsPath)) {
    custom.insert(definition.value("metadata", json::object()).value("name", ""));
    if (ListedKind kind = KindOfDefinition(definition); !kind.path.empty()) kinds.push_back(kind);
  }

  if (custom_only) {
    kinds.push_back({kDefinitionsPath, "customresourcedefinitions"});
    return kinds;
  }

  std::map<std::string, std::string> groups = {{"", "/api/v1"}};
  ASSIGN_OR_RETURN(const json discovery, api.Get("/apis"));
  for (const json& group : discovery.value("groups", json::array())) {
    const std::string preferred =
        group.value("preferredVersion", json::object()).value("groupVersion", "");
    if (!aggregated.contains(preferred)) groups[group.value("name", "")] = "/apis/" + preferred;
  }
  for (const auto& [group, path] : groups) {
    const auto names = ListableOf(api, path);
    if (!names.ok()) {
      out->failures.push_back(fmt::format("{}: {}", path, base::Message(names.status())));
      continue;
    }
    for (const std::string& name : *names) {
      if (!custom.contains(name + "." + group)) kinds.push_back({path + "/" + name, name});
    }
  }
  return kinds;
}

}  // namespace

std::string FailedChecks(std::string_view body) {
  std::string failed;
  while (!body.empty()) {
    const std::string_view line = body.substr(0, body.find('\n'));
    body.remove_prefix(std::min(body.size(), line.size() + 1));
    if (line.starts_with("[-]")) failed += fmt::format("{}{}", failed.empty() ? "" : ", ", line);
  }
  return failed;
}

struct KubeApiserver::Impl {
  base::Files& files;
  base::Clock& clock;
  KubeOptions options;
  std::unique_ptr<Child> child;
  apiserver::Client api;
  std::string version;
};

KubeApiserver::KubeApiserver(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
KubeApiserver::~KubeApiserver() = default;
const std::string& KubeApiserver::version() const { return impl_->version; }
const apiserver::Client& KubeApiserver::api() const { return impl_->api; }

absl::StatusOr<std::unique_ptr<KubeApiserver>> KubeApiserver::Start(base::Files& files,
                                                                    base::Clock& clock,
                                                                    const KubeOptions& options) {
  const auto in_scratch = [&](const char* name) {
    return base::JoinPath(options.scratch_dir, name);
  };
  const std::string secret = in_scratch("sa.key"), open = in_scratch("sa.pub");
  RETURN_IF_ERROR(WriteServiceAccountKeys(files, secret, open));
  const std::string token =
      fmt::format("{:016x}{:016x}", base::SystemRandom().Next(), base::SystemRandom().Next());
  const std::string tokens = in_scratch("tokens.csv");
  RETURN_IF_ERROR(base::WriteFileAtomically(
      files, tokens, fmt::format("{},admin,admin,system:masters\n", token), 0600));
  const std::string egress = in_scratch("egress.json");
  RETURN_IF_ERROR(base::WriteFileAtomically(files, egress, NoEgress().dump(), 0600));
  ASSIGN_OR_RETURN(const int port, FreePort());
  // Another user may take the port first, and must not get the token: only the certificate that the
  // API server writes for itself is trusted.
  const apiserver::Client api({.url = fmt::format("https://127.0.0.1:{}", port),
                               .authorization = "Bearer " + token,
                               .tls = {.ca_file = in_scratch("kube-certs/apiserver.crt")}});
  auto impl = std::unique_ptr<Impl>(new Impl{files, clock, options, nullptr, api, {}});
  std::vector<std::string> arguments = {
      "--etcd-servers=" + options.etcd_endpoint,
      "--service-account-issuer=https://kubernetes.default.svc",
      "--service-account-key-file=" + open, "--service-account-signing-key-file=" + secret,
      "--service-cluster-ip-range=10.96.0.0/16", "--cert-dir=" + in_scratch("kube-certs"),
      fmt::format("--secure-port={}", port), "--bind-address=127.0.0.1",
      "--token-auth-file=" + tokens, "--authorization-mode=RBAC",
      // The restored roles may grant rights to anonymous requests.
      "--anonymous-auth=false",
      // Without an address it needs a default route; a loopback one cannot be an Endpoint.
      "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
      "--egress-selector-config-file=" + egress,
      // Admission webhooks could not be reached, and would refuse every write.
      ("--disable-admission-plugins=ServiceAccount,"
       "MutatingAdmissionWebhook,ValidatingAdmissionWebhook")};
  if (!options.encryption_config_file.empty()) {
    arguments.push_back("--encryption-provider-config=" + options.encryption_config_file);
  }
  ASSIGN_OR_RETURN(impl->child, Child::Start(options.program, arguments, in_scratch("kube.log"), {},
                                             options.scratch_dir));
  const base::Duration until = clock.Monotonic() + options.start_timeout;
  absl::Status last;
  while (clock.Monotonic() < until) {
    std::string how;
    if (!impl->child->Running(&how)) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "kube-apiserver {}: {}", how,
                              impl->child->LastWords(files));
    }
    const auto ready = impl->api.Ask("/readyz");
    if (ready.ok() && ready->status == 200) {
      ASSIGN_OR_RETURN(const json version, impl->api.Get("/version"));
      impl->version = version.value("gitVersion", "");
      return std::unique_ptr<KubeApiserver>(new KubeApiserver(std::move(impl)));
    }
    last = ready.ok() ? absl::UnavailableError(FailedChecks(ready->body)) : ready.status();
    std::this_thread::sleep_for(kApiPoll);
  }
  std::string why(base::Message(last));
  // One that cannot decrypt what it holds in memory never gets ready, and does not say so there.
  KubeApiserver unready(std::move(impl));
  if (const auto listed = unready.ListEverything(); listed.ok() && !listed->failures.empty()) {
    why += fmt::format("; {}", fmt::join(listed->failures, "; "));
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable, "kube-apiserver is not ready: {}", why);
}

absl::StatusOr<KubeObjects> KubeApiserver::ListEverything() {
  return ListObjects(impl_->api, /*custom_only=*/false);
}

absl::StatusOr<KubeObjects> ListObjects(const apiserver::Client& api, bool custom_only) {
  KubeObjects out;
  ASSIGN_OR_RETURN(const std::vector<ListedKind> kinds, StoredKinds(api, custom_only, &out));
  for (const auto& [path, name, needs_webhook] : kinds) {
    const auto count = api.Count(path);
    if (!count.ok() && needs_webhook) {
      out.skipped.push_back(name);
      continue;
    }
    if (!count.ok()) {
      out.failures.push_back(fmt::format("{}: {}", name, base::Message(count.status())));
      continue;
    }
    ++out.kinds;
    out.objects += *count;
    if (path == "/api/v1/secrets") out.secrets = *count;
    if (name == "customresourcedefinitions") out.crds = *count;
  }
  return out;
}

absl::StatusOr<std::string> KubeApiserver::CheckInformer(int64_t revision) {
  ASSIGN_OR_RETURN(const web::Response watch,
                   impl_->api.Ask(fmt::format(
                       "/api/v1/namespaces?watch=true&resourceVersion={}&timeoutSeconds={}",
                       revision, kInformerSeconds)));
  ASSIGN_OR_RETURN(const json list, impl_->api.Get("/api/v1/namespaces"));
  const std::string now = list.value("metadata", json::object()).value("resourceVersion", "");
  // The refusal is the answer itself, or the first event of the stream.
  const json event =
      json::parse(watch.body.substr(0, watch.body.find('\n')), nullptr, /*allow_exceptions=*/false);
  const bool gone =
      watch.status == kGone || (event.is_object() && event.value("type", "") == "ERROR" &&
                                event.value("object", json::object()).value("code", 0L) == kGone);
  if (!gone) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "a client that knows revision {} is not told that it is too old (the "
                            "API is at {}): it would never relist",
                            revision, now);
  }
  return fmt::format("a watch from revision {} is told 410 Gone; {} namespaces listed at {}",
                     revision, list.value("items", json::array()).size(), now);
}

}  // namespace drill
