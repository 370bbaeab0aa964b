#include "stores/s3_answers.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <pugixml.hpp>
#include <sstream>

#include "base/status.h"

namespace stores {
namespace {

constexpr size_t kShownBytesMax = 300;
constexpr size_t kKeyBytesMax = 4096;

// Text for a message of one line.
std::string Shown(std::string_view text) {
  std::string out(text.substr(0, kShownBytesMax));
  for (char& c : out) {
    if (c < ' ' || c > '~') c = ' ';
  }
  return out;
}

absl::Status Unexpected(std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kInternal, "invalid response from the server: {}",
                          what);
}

// The root element, which lives as long as `document`. pugixml expands no entities of a document
// type and does not recurse, so the size of the body bounds the work.
absl::StatusOr<pugi::xml_node> ParseDocument(std::string_view body, pugi::xml_document& document) {
  const pugi::xml_parse_result result = document.load_buffer(
      body.data(), body.size(), pugi::parse_default | pugi::parse_trim_pcdata, pugi::encoding_utf8);
  if (!result) {
    return Unexpected(fmt::format("no XML at byte {}: {}", result.offset, result.description()));
  }
  return document.document_element();
}

// The same for a root whose name begins with `stem`: services differ in how it ends.
absl::StatusOr<pugi::xml_node> ParseRoot(std::string_view body, std::string_view stem,
                                         pugi::xml_document& document) {
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseDocument(body, document));
  if (!std::string_view(root.name()).starts_with(stem)) {
    return Unexpected(fmt::format("<{}> where <{}...> belongs", Shown(root.name()), stem));
  }
  return root;
}

std::string_view TextOf(pugi::xml_node parent, const char* child) {
  return parent.child_value(child);
}

absl::StatusOr<bool> Truncated(pugi::xml_node root) {
  const std::string_view text = TextOf(root, "IsTruncated");
  if (text == "true") return true;
  if (text == "false" || text.empty()) return false;
  return Unexpected("IsTruncated is neither true nor false");
}

bool IsKey(std::string_view key) { return !key.empty() && key.size() <= kKeyBytesMax; }

}  // namespace

std::optional<uint64_t> ParseS3Number(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (text.empty() || error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

S3Error ParseS3Error(std::string_view body) {
  pugi::xml_document document;
  if (!ParseDocument(body, document).ok()) return {};
  // STS wraps it in an ErrorResponse.
  const pugi::xml_node root = document.child("ErrorResponse").empty()
                                  ? document.child("Error")
                                  : document.child("ErrorResponse").child("Error");
  return {.code = Shown(TextOf(root, "Code")),
          .message = Shown(TextOf(root, "Message")),
          .request_id = Shown(TextOf(root, "RequestId")),
          .region = Shown(TextOf(root, "Region"))};
}

bool IsS3Error(std::string_view body) {
  pugi::xml_document document;
  return ParseDocument(body, document).ok() &&
         !(document.child("Error").empty() && document.child("ErrorResponse").empty());
}

absl::StatusOr<S3Listing> ParseS3Listing(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "ListBucket", document));
  S3Listing listing;
  for (const pugi::xml_node child : root.children("Contents")) {
    const std::string_view key = TextOf(child, "Key");
    const std::optional<uint64_t> bytes = ParseS3Number(TextOf(child, "Size"));
    if (!IsKey(key) || !bytes.has_value()) return Unexpected("an object without key or size");
    listing.objects.push_back({.key = std::string(key), .bytes = *bytes});
  }
  ASSIGN_OR_RETURN(listing.truncated, Truncated(root));
  listing.next = TextOf(root, "NextContinuationToken");
  if (listing.truncated && (listing.next.empty() || listing.next.size() > kKeyBytesMax)) {
    return Unexpected("a truncated list that does not say how to go on");
  }
  return listing;
}

absl::StatusOr<std::string> ParseS3UploadId(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "InitiateMultipartUpload", document));
  const std::string_view id = TextOf(root, "UploadId");
  if (!IsKey(id)) return Unexpected("no UploadId");
  return std::string(id);
}

absl::StatusOr<S3Uploads> ParseS3Uploads(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "ListMultipartUploads", document));
  S3Uploads uploads;
  for (const pugi::xml_node child : root.children("Upload")) {
    const std::string_view key = TextOf(child, "Key");
    const std::string_view id = TextOf(child, "UploadId");
    if (!IsKey(key) || !IsKey(id)) return Unexpected("an upload without key or id");
    const std::optional<base::Duration> initiated = ParseS3Time(TextOf(child, "Initiated"));
    uploads.uploads.push_back(
        {.key = std::string(key), .id = std::string(id), .initiated = initiated});
  }
  ASSIGN_OR_RETURN(uploads.truncated, Truncated(root));
  uploads.next_key = TextOf(root, "NextKeyMarker");
  uploads.next_id = TextOf(root, "NextUploadIdMarker");
  if (uploads.truncated && !IsKey(uploads.next_key)) {
    return Unexpected("a truncated list that does not say how to go on");
  }
  return uploads;
}

absl::StatusOr<S3Versions> ParseS3Versions(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "List", document));
  if (!root.child("Contents").empty()) return Unexpected("objects where versions belong");
  S3Versions versions;
  for (const pugi::xml_node child : root.children("Version")) {
    const std::string_view key = TextOf(child, "Key");
    const std::string_view id = TextOf(child, "VersionId");
    const std::optional<uint64_t> bytes = ParseS3Number(TextOf(child, "Size"));
    if (!IsKey(key) || !IsKey(id) || !bytes.has_value()) {
      return Unexpected("a version without key, id or size");
    }
    versions.versions.push_back({.key = std::string(key), .id = std::string(id), .bytes = *bytes});
  }
  ASSIGN_OR_RETURN(versions.truncated, Truncated(root));
  versions.next_key = TextOf(root, "NextKeyMarker");
  versions.next_id = TextOf(root, "NextVersionIdMarker");
  if (versions.truncated && !IsKey(versions.next_key)) {
    return Unexpected("a truncated list that does not say how to go on");
  }
  return versions;
}

absl::StatusOr<StsCredentials> ParseStsCredentials(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root,
                   ParseRoot(body, "AssumeRoleWithWebIdentity", document));
  const pugi::xml_node node = root.child("AssumeRoleWithWebIdentityResult").child("Credentials");
  return StsCredentials{.access_key = node.child_value("AccessKeyId"),
                        .secret_key = node.child_value("SecretAccessKey"),
                        .session_token = node.child_value("SessionToken"),
                        .expiration = node.child_value("Expiration")};
}

std::string S3CompletionBody(const std::vector<S3CompletedPart>& parts) {
  pugi::xml_document document;
  pugi::xml_node root = document.append_child("CompleteMultipartUpload");
  unsigned number = 0;
  for (const S3CompletedPart& part : parts) {
    pugi::xml_node node = root.append_child("Part");
    node.append_child("PartNumber").text().set(++number);
    node.append_child("ETag").text().set(part.etag.c_str());
    if (!part.checksum.empty()) {
      node.append_child("ChecksumSHA256").text().set(part.checksum.c_str());
    }
  }
  std::ostringstream out;
  document.save(out, "", pugi::format_raw | pugi::format_no_declaration);
  return out.str();
}

absl::StatusOr<bool> ParseS3Versioning(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "VersioningConfiguration", document));
  return TextOf(root, "Status") == "Enabled";
}

absl::StatusOr<bool> ParseS3ObjectLock(std::string_view body) {
  pugi::xml_document document;
  ASSIGN_OR_RETURN(const pugi::xml_node root, ParseRoot(body, "ObjectLockConfiguration", document));
  return TextOf(root, "ObjectLockEnabled") == "Enabled";
}

std::optional<S3ContentRange> ParseS3ContentRange(std::string_view text) {
  constexpr std::string_view kUnit = "bytes ";
  const size_t dash = text.find('-');
  const size_t slash = text.find('/');
  if (!text.starts_with(kUnit) || dash == std::string_view::npos ||
      slash == std::string_view::npos || slash < dash) {
    return std::nullopt;
  }
  const auto first = ParseS3Number(text.substr(kUnit.size(), dash - kUnit.size()));
  const auto last = ParseS3Number(text.substr(dash + 1, slash - dash - 1));
  const auto total = ParseS3Number(text.substr(slash + 1));
  if (!first || !last || !total || *first > *last || *last >= *total) return std::nullopt;
  return S3ContentRange{.first = *first, .last = *last, .total = *total};
}

std::optional<base::Duration> ParseS3Time(std::string_view text) {
  // YYYY-MM-DDTHH:MM:SS, then perhaps a fraction, then Z.
  constexpr std::string_view kForm = "0000-00-00T00:00:00";
  if (text.size() <= kForm.size() || !text.ends_with('Z')) return std::nullopt;
  for (size_t i = 0; i < kForm.size(); ++i) {
    const bool digit = text[i] >= '0' && text[i] <= '9';
    if (kForm[i] == '0' ? !digit : text[i] != kForm[i]) return std::nullopt;
  }
  const std::string_view fraction = text.substr(kForm.size(), text.size() - kForm.size() - 1);
  if (!fraction.empty() &&
      (fraction.size() < 2 || fraction[0] != '.' || !ParseS3Number(fraction.substr(1)))) {
    return std::nullopt;
  }
  const auto number = [&](size_t at, size_t n) {
    return static_cast<unsigned>(*ParseS3Number(text.substr(at, n)));
  };
  const std::chrono::year_month_day date{std::chrono::year(static_cast<int>(number(0, 4))),
                                         std::chrono::month(number(5, 2)),
                                         std::chrono::day(number(8, 2))};
  const unsigned hour = number(11, 2), minute = number(14, 2), second = number(17, 2);
  // The years are those that nanoseconds in 64 bits can hold.
  if (!date.ok() || number(0, 4) < 1970 || number(0, 4) > 2261 || hour > 23 || minute > 59 ||
      second > 60) {
    return std::nullopt;
  }
  return std::chrono::sys_days(date).time_since_epoch() + std::chrono::hours(hour) +
         std::chrono::minutes(minute) + std::chrono::seconds(second);
}

}  // namespace stores
