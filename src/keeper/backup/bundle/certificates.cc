#include "bundle/certificates.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <optional>
#include <set>
#include <utility>

#include "bundle/contents.h"
#include "bundle/needs.h"
#include "bundle/static_pods.h"

namespace bundle {
namespace {

using Level = Finding::Level;

// One place where certificates or keys were found.
struct Material {
  std::string subject;  // how findings call it
  std::string path;     // of the file, where its key lies beside it; empty for embedded ones
  Pem pem;
  std::string file;  // that has it
};

struct FreeTime {
  void operator()(ASN1_TIME* time) const { ASN1_TIME_free(time); }
};

bool IsAuthority(X509* certificate) { return X509_check_ca(certificate) > 0; }

bool SameKey(X509* certificate, EVP_PKEY* key) {
  const EVP_PKEY* own = X509_get0_pubkey(certificate);
  return own != nullptr && EVP_PKEY_eq(own, key) == 1;
}

// Embedded PEM of a kubeconfig: base64 in `key` of `map`.
std::string Embedded(const yaml::Value* map, std::string_view key) {
  if (map == nullptr) return "";
  const std::string_view text = map->TextOf(key);
  return text.empty() ? "" : FromBase64(text).value_or("not base64");
}

void AddEmbedded(const std::string& path, std::string_view what, const std::string& text,
                 std::vector<Material>* all) {
  if (text.empty()) return;
  all->push_back(
      {.subject = fmt::format("{} ({})", path, what), .pem = ParsePem(text), .file = path});
  Pem& pem = all->back().pem;
  if (pem.certificates.empty() && pem.faults.empty()) {
    pem.faults.emplace_back("it contains no certificate");
  }
}

// What kubeconfigs (admin.conf, scheduler.conf...) carry within.
void AddKubeconfig(const Document& document, std::vector<Material>* all) {
  const yaml::Value* users = document.value.Find("users");
  for (size_t i = 0; users != nullptr && i < users->items.size(); ++i) {
    const yaml::Value& user = users->items[i];
    const yaml::Value* inner = user.Find("user");
    const std::string certificate = Embedded(inner, "client-certificate-data");
    // Certificate and key in one text: they are compared like those of one file.
    if (!certificate.empty()) {
      AddEmbedded(document.path, fmt::format("user {}", user.TextOf("name")),
                  certificate + "\n" + Embedded(inner, "client-key-data"), all);
    }
  }
  const yaml::Value* clusters = document.value.Find("clusters");
  for (size_t i = 0; clusters != nullptr && i < clusters->items.size(); ++i) {
    const yaml::Value& cluster = clusters->items[i];
    AddEmbedded(document.path, fmt::format("CA of cluster {}", cluster.TextOf("name")),
                Embedded(cluster.Find("cluster"), "certificate-authority-data"), all);
  }
}

std::vector<Material> Gather(const Contents& contents) {
  std::vector<Material> all;
  for (const auto& [path, file] : contents.files()) {
    if (file.content.find("-----BEGIN ") != std::string::npos) {
      all.push_back({.subject = path, .path = path, .pem = ParsePem(file.content), .file = path});
    } else if (path.ends_with(".crt") || path.ends_with(".pem")) {
      if (file.entry.type != Entry::Type::kFile) continue;
      all.push_back({.subject = path, .path = path});
      all.back().pem.faults.emplace_back("it contains no certificate");
    }
  }
  for (const Document& document : contents.documents()) {
    if (document.value.TextOf("kind") == "Config") AddKubeconfig(document, &all);
  }
  return all;
}

bool IsLater(const ASN1_TIME* time, const ASN1_TIME* than) {
  int days = 0;
  int seconds = 0;
  return ASN1_TIME_diff(&days, &seconds, than, time) == 1 && (days > 0 || seconds > 0);
}

void CheckTimes(const std::string& subject, X509* certificate, const CheckOptions& options,
                Report* report) {
  const auto now_s = std::chrono::floor<std::chrono::seconds>(options.now).count();
  const std::unique_ptr<ASN1_TIME, FreeTime> now(ASN1_TIME_set(nullptr, now_s));
  int days = 0;
  int seconds = 0;
  if (now == nullptr ||
      ASN1_TIME_diff(&days, &seconds, now.get(), X509_get0_notAfter(certificate)) != 1) {
    Add(report, Level::kFailed, subject, "its validity dates cannot be parsed");
    return;
  }
  const std::string name = NameText(X509_get_subject_name(certificate));
  // Whole days, rounded down also where it has expired.
  const int64_t left = days < 0 || seconds < 0 ? int64_t{days} - (seconds < 0 ? 1 : 0) : days;
  if (!report->first_expiry_days || left < *report->first_expiry_days) {
    report->first_expiry_days = left;
    report->first_expiring = subject;
  }
  if (left < 0) {
    Add(report, Level::kFailed, subject,
        fmt::format("{} expired {} ago: renew it, then run `bundle take`", name,
                    days == 0 ? "less than a day" : fmt::format("{} d", -int64_t{days})));
  } else if (IsLater(X509_get0_notBefore(certificate), now.get())) {
    Add(report, Level::kFailed, subject,
        fmt::format("{} is not valid yet: check the certificate and this host's clock", name));
  } else if (left < options.expiry_warning_days) {
    Add(report, Level::kWarning, subject, fmt::format("{} expires in {} d: renew it", name, left));
  } else {
    Add(report, Level::kOk, subject, fmt::format("{} is valid, expires in {} d", name, left));
  }
}

// The issuer among the authorities of the bundle.
void CheckIssuer(const std::string& subject, X509* certificate,
                 const std::vector<Material>& materials, Report* report) {
  const X509_NAME* issuer = X509_get_issuer_name(certificate);
  bool same_name = false;
  for (const Material& material : materials) {
    for (const Certificate& other : material.pem.certificates) {
      if (X509_NAME_cmp(issuer, X509_get_subject_name(other.get())) != 0) continue;
      if (!IsAuthority(other.get()) && other.get() != certificate) continue;
      same_name = true;
      if (X509_verify(certificate, X509_get0_pubkey(other.get())) == 1) return;
      ERR_clear_error();
    }
  }
  const std::string name = NameText(issuer);
  if (same_name) {
    Add(report, Level::kFailed, subject,
        fmt::format("is not signed by the bundle's CA {}: one of the two was renewed without the "
                    "other",
                    name));
  } else {
    Add(report, Level::kWarning, subject,
        fmt::format("its CA {} is not in the bundle: add its file to bundle.paths", name));
  }
}

// The file that should hold the key of a certificate file, by the usual names.
const Material* KeyBeside(const std::string& path, const std::vector<Material>& materials) {
  const std::string stem = path.substr(0, path.rfind('.'));
  for (const std::string& candidate : {stem + ".key", stem + "-key.pem"}) {
    for (const Material& material : materials) {
      if (material.path == candidate) return &material;
    }
  }
  return nullptr;
}

void CheckKey(const Material& material, const std::vector<Material>& materials, Report* report) {
  X509* own = material.pem.certificates.front().get();
  const Material* holder = &material;
  if (!material.pem.has_private_key) {
    // A CA's key is often kept elsewhere on purpose, and an embedded CA never has one.
    if (material.path.empty()) return;
    holder = KeyBeside(material.path, materials);
    if (holder == nullptr) {
      if (!IsAuthority(own)) {
        Add(report, Level::kWarning, material.subject, "its private key is not in the bundle");
      }
      return;
    }
  }
  if (holder->pem.private_key == nullptr) return;  // said where the key was parsed
  if (SameKey(own, holder->pem.private_key.get())) return;
  Add(report, Level::kFailed, material.subject,
      holder == &material ? std::string("its certificate does not match its private key")
                          : fmt::format("does not belong to the private key {}", holder->path));
}

// "sa.pub" beside "sa.key": service accounts are signed by one and checked by the other.
void CheckPublicKey(const Material& material, const std::vector<Material>& materials,
                    Report* report) {
  if (material.pem.public_key == nullptr || material.path.empty()) return;
  const Material* holder = KeyBeside(material.path, materials);
  if (holder == nullptr || holder->pem.private_key == nullptr) return;
  if (EVP_PKEY_eq(material.pem.public_key.get(), holder->pem.private_key.get()) == 1) {
    Add(report, Level::kOk, material.subject, fmt::format("belongs to {}", holder->path));
  } else {
    Add(report, Level::kFailed, material.subject,
        fmt::format("does not belong to the private key {}", holder->path));
  }
  ERR_clear_error();
}

// One of a list of CAs, such as the system's, on which no certificate of the bundle depends.
bool IsSpareAuthority(X509* certificate, const Material& list,
                      const std::vector<Material>& materials) {
  const auto is_authority = [](const Certificate& one) { return IsAuthority(one.get()); };
  if (list.pem.certificates.size() < 2 || !std::ranges::all_of(list.pem.certificates, is_authority))
    return false;
  const auto is_issued = [&](const Certificate& one) {
    const bool issued = X509_cmp(one.get(), certificate) != 0 &&
                        X509_check_issued(certificate, one.get()) == X509_V_OK &&
                        X509_verify(one.get(), X509_get0_pubkey(certificate)) == 1;
    ERR_clear_error();
    return issued;
  };
  return std::ranges::none_of(materials, [&](const Material& material) {
    return std::ranges::any_of(material.pem.certificates, is_issued);
  });
}

void CheckMaterial(const Material& material, const std::vector<Material>& materials,
                   const CheckOptions& options, Report* report) {
  for (const std::string& fault : material.pem.faults)
    Add(report, Level::kFailed, material.subject, fault);
  if (material.pem.has_encrypted_key) {
    Add(report, Level::kWarning, material.subject,
        "its private key is encrypted with a password, so it cannot be checked against its "
        "certificate");
  }
  CheckPublicKey(material, materials, report);
  for (size_t i = 0; i < material.pem.certificates.size(); ++i) {
    X509* certificate = material.pem.certificates[i].get();
    const std::string subject =
        i == 0 ? material.subject : fmt::format("{} #{}", material.subject, i + 1);
    Report alone;
    CheckTimes(subject, certificate, options, &alone);
    if (!alone.Passed() && IsSpareAuthority(certificate, material, materials)) {
      Add(report, Level::kWarning, subject,
          "is not valid, but no certificate in the bundle depends on it");
      continue;
    }
    CheckTimes(subject, certificate, options, report);
    if (!IsAuthority(certificate)) CheckIssuer(subject, certificate, materials, report);
  }
  if (!material.pem.certificates.empty()) CheckKey(material, materials, report);
}

// The words of a text that are absolute paths.
std::vector<std::string> PathsIn(std::string_view text) {
  constexpr std::string_view kBetween = " \t\r\n\"',=:[]{}";
  constexpr size_t kPathBytesMax = 4096;
  std::vector<std::string> paths;
  for (size_t at = 0; at < text.size();) {
    const size_t end = std::min(text.find_first_of(kBetween, at), text.size());
    if (text[at] == '/' && end - at <= kPathBytesMax) paths.emplace_back(text.substr(at, end - at));
    at = end + 1;
  }
  return paths;
}

// The files that a manifest, a kubeconfig or any other file of the bundle names.
std::set<const File*> NamedFiles(const Contents& contents) {
  std::set<const File*> named;
  for (const auto& [name, file] : contents.files()) {
    for (const std::string& path : PathsIn(file.content)) named.insert(contents.At(path));
  }
  for (const StaticPod& pod : StaticPodsOf(contents)) {
    for (const auto& [flag, value] : pod.flags) {
      for (const std::string& path : PathsIn(value)) named.insert(contents.At(pod.HostPath(path)));
    }
  }
  return named;
}

// Another file with a certificate of the same subject that lasts longer; null: there is none.
const Material* RenewalOf(const Material& material, const std::vector<Material>& materials) {
  if (material.path.empty() || material.pem.certificates.empty()) return nullptr;
  const X509* own = material.pem.certificates.front().get();
  for (const Material& other : materials) {
    if (other.path.empty() || other.pem.certificates.empty()) continue;
    const X509* theirs = other.pem.certificates.front().get();
    if (X509_NAME_cmp(X509_get_subject_name(own), X509_get_subject_name(theirs)) == 0 &&
        IsLater(X509_get0_notAfter(theirs), X509_get0_notAfter(own))) {
      return &other;
    }
  }
  return nullptr;
}

// A week before it expires, or a tenth of its life if that is shorter. In seconds since 1970.
int64_t RenewalTimeOf(const Certificate& certificate) {
  constexpr int64_t kWeekSeconds = int64_t{7} * 86400;
  const auto seconds = [](const ASN1_TIME* time) -> int64_t {
    std::tm parts{};
    return ASN1_TIME_to_tm(time, &parts) == 1 ? ::timegm(&parts) : 0;
  };
  const int64_t end = seconds(X509_get0_notAfter(certificate.get()));
  const int64_t life = end - seconds(X509_get0_notBefore(certificate.get()));
  return std::max<int64_t>(1, end - std::clamp<int64_t>(life / 10, 0, kWeekSeconds));
}

// A list of CAs lasts as long as its last one, and a certificate as long as a CA that can renew it.
int64_t RenewalTimeOf(const Material& material, const std::vector<Material>& materials) {
  const Certificate& own = material.pem.certificates.front();
  int64_t time = RenewalTimeOf(own);
  for (const Material& other : materials) {
    const Material* const key =
        other.path.ends_with(".crt") ? KeyBeside(other.path, materials) : nullptr;
    const bool extends = IsAuthority(own.get())
                             ? &other == &material
                             : key != nullptr && key->path.ends_with(".key") &&
                                   key->pem.private_key != nullptr &&
                                   X509_verify(own.get(), key->pem.private_key.get()) == 1;
    ERR_clear_error();
    if (!extends) continue;
    for (const Certificate& one : other.pem.certificates) time = std::max(time, RenewalTimeOf(one));
  }
  return time;
}

uint64_t FirstRenewalTime(const Contents& contents, const std::vector<Material>& materials) {
  std::set<std::string> needed;
  for (const StaticPod& program : ProgramsOf(contents)) {
    for (const Need& need : NeedsOf(program, contents)) {
      if (const File* file = contents.At(need.path)) needed.insert(file->entry.path);
    }
  }
  std::set<int64_t> times;
  for (const Material& material : materials) {
    if (needed.contains(material.file) && !material.pem.certificates.empty())
      times.insert(RenewalTimeOf(material, materials));
  }
  return times.empty() ? 0 : static_cast<uint64_t>(*times.begin());
}

}  // namespace

void CheckCertificates(const Contents& contents, const CheckOptions& options, Report* report) {
  const std::vector<Material> materials = Gather(contents);
  const std::set<const File*> named = NamedFiles(contents);
  report->renew_by_seconds = FirstRenewalTime(contents, materials);
  for (const Material& material : materials) {
    report->certificates += material.pem.certificates.size();
    const Material* renewal = RenewalOf(material, materials);
    if (renewal == nullptr || named.contains(&contents.files().at(material.path))) {
      CheckMaterial(material, materials, options, report);
      continue;
    }
    // A copy that was kept at a renewal keeps no control plane from starting.
    Report of_copy;
    CheckMaterial(material, materials, options, &of_copy);
    if (of_copy.Passed()) {
      for (Finding& finding : of_copy.findings) report->findings.push_back(std::move(finding));
    } else {
      Add(report, Level::kWarning, material.subject,
          fmt::format("is no longer valid, but {} is newer and no file in the bundle names this "
                      "one: remove it if it is not in use",
                      renewal->path));
    }
  }
}

}  // namespace bundle
