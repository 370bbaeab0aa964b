#include "bundle/check.h"

#include <algorithm>

#include "base/base64.h"
#include "base/status.h"
#include "bundle/contents.h"
#include "bundle/needs.h"
#include "bundle/take.h"

namespace bundle {
namespace {

bool LooksLikeYaml(std::string_view path) {
  for (const std::string_view ending : {".yaml", ".yml", ".json", ".manifest", ".conf"}) {
    if (path.ends_with(ending)) return true;
  }
  return false;
}

// "/a/b/../c" as "a/c".
std::string Normal(std::string_view absolute) {
  std::vector<std::string_view> parts;
  while (!absolute.empty()) {
    const size_t slash = absolute.find('/');
    const std::string_view part = absolute.substr(0, slash);
    if (part == "..") {
      if (!parts.empty()) parts.pop_back();
    } else if (!part.empty() && part != ".") {
      parts.push_back(part);
    }
    if (slash == std::string_view::npos) break;
    absolute.remove_prefix(slash + 1);
  }
  std::string path;
  for (const std::string_view part : parts) path += (path.empty() ? "" : "/") + std::string(part);
  return path;
}

CheckOptions WithoutSockets() {
  return {.socket_exists = [](const std::string&) { return true; },
          .ask_kms = [](const std::string&) { return KmsStatus{.healthz = "ok"}; }};
}

}  // namespace

bool Report::Passed() const {
  return std::none_of(findings.begin(), findings.end(), [](const Finding& finding) {
    return finding.level == Finding::Level::kFailed;
  });
}

void Add(Report* report, Finding::Level level, std::string subject, std::string text) {
  report->findings.push_back(
      {.level = level, .subject = std::move(subject), .text = std::move(text)});
}

std::optional<std::string> FromBase64(std::string_view text) {
  std::string packed(text);
  std::erase_if(packed, [](char c) { return c == ' ' || c == '\t'; });
  return base::DecodeBase64(packed);
}

absl::StatusOr<Contents> Contents::Read(std::string_view tar) {
  Contents contents;
  RETURN_IF_ERROR(ReadTar(tar, [&](const Entry& entry, std::string_view content) {
    contents.files_[entry.path] = {.entry = entry, .content = std::string(content)};
    return absl::OkStatus();
  }));
  contents.ParseDocuments();
  return contents;
}

void Contents::ParseDocuments() {
  for (const auto& [path, file] : files_) {
    if (file.entry.type != Entry::Type::kFile || !LooksLikeYaml(path)) continue;
    absl::StatusOr<std::vector<yaml::Value>> values =
        yaml::Parse(file.content, {.bytes_max = size_t{16} << 20});
    if (!values.ok()) {
      // Not everything that ends in .conf is YAML.
      if (!path.ends_with(".conf")) unparsed_.emplace_back(path, base::Message(values.status()));
      continue;
    }
    for (yaml::Value& value : *values) {
      documents_.push_back({.path = path, .value = std::move(value)});
    }
  }
}

const File* Contents::At(std::string_view absolute) const {
  std::string path = Normal(absolute);
  constexpr int kLinksMax = 40;
  int links = 0;
  for (size_t end = path.find('/'); links < kLinksMax;) {
    const std::string head = path.substr(0, end);
    const auto found = files_.find(head);
    if (found != files_.end() && found->second.entry.type == Entry::Type::kLink) {
      const std::string& target = found->second.entry.target;
      const std::string folder = target.starts_with('/') ? "" : head.substr(0, head.rfind('/') + 1);
      path = Normal(folder + target + path.substr(head.size()));
      end = path.find('/');
      ++links;
    } else if (end != std::string::npos) {
      end = path.find('/', end + 1);
    } else {
      const bool file = found != files_.end() && found->second.entry.type == Entry::Type::kFile;
      return file ? &found->second : nullptr;
    }
  }
  return nullptr;
}

absl::StatusOr<Report> Check(std::string_view tar, const CheckOptions& options) {
  ASSIGN_OR_RETURN(const Contents contents, Contents::Read(tar));
  Report report;
  CheckCertificates(contents, options, &report);
  CheckManifests(contents, options, &report);
  CheckEncryption(contents, options, &report);
  return report;
}

absl::StatusOr<Report> CheckFilesOnly(std::string_view tar) {
  ASSIGN_OR_RETURN(const Contents contents, Contents::Read(tar));
  Report report;
  CheckManifests(contents, WithoutSockets(), &report);
  CheckEncryption(contents, WithoutSockets(), &report);
  return report;
}

absl::StatusOr<std::vector<std::string>> Undecryptable(
    std::string_view tar, const std::set<std::string>& value_prefixes) {
  ASSIGN_OR_RETURN(const Contents contents, Contents::Read(tar));
  // What is wrong with the configuration itself stands in both.
  Report with, without;
  const CheckOptions no_sockets = WithoutSockets();
  CheckOptions values = no_sockets;
  values.value_prefixes = value_prefixes;
  CheckEncryption(contents, no_sockets, &without);
  CheckEncryption(contents, values, &with);
  std::vector<std::string> lacks;
  for (size_t i = without.findings.size(); i < with.findings.size(); ++i) {
    const Finding& finding = with.findings[i];
    if (finding.level != Finding::Level::kOk) {
      lacks.push_back(fmt::format("{} {}", finding.subject, finding.text));
    }
  }
  return lacks;
}

absl::StatusOr<Report> CheckPaths(const std::vector<std::string>& paths,
                                  const CheckOptions& options) {
  std::string tar;
  ASSIGN_OR_RETURN(const std::vector<std::string> all, PathsToBundle(paths));
  ASSIGN_OR_RETURN(const Taken taken, Take(all, [&](std::string_view bytes) {
                     tar += bytes;
                     return absl::OkStatus();
                   }));
  ASSIGN_OR_RETURN(Report report, Check(tar, options));
  for (const Trouble& trouble : taken.refused) {
    Add(&report, Finding::Level::kFailed, trouble.path, trouble.what);
  }
  for (const Trouble& trouble : taken.changed) {
    Add(&report, Finding::Level::kWarning, trouble.path, trouble.what);
  }
  return report;
}

}  // namespace bundle
