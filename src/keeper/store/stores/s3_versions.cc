#include "stores/s3_versions.h"

#include "base/status.h"

namespace stores {

absl::Status ForEachNewestVersion(S3Client& client, const std::string& prefix,
                                  const std::string& after, const Deadline& deadline,
                                  absl::FunctionRef<bool(const S3Versions::Version&)> visit) {
  S3Request page{.method = "GET", .query = {{"prefix", prefix}, {"versions", ""}}};
  if (!after.empty()) page.query["key-marker"] = after;
  std::string visited = after;
  while (true) {
    ASSIGN_OR_RETURN(const S3Answer answer, client.SendOk(page, deadline));
    ASSIGN_OR_RETURN(const S3Versions versions, ParseS3Versions(answer.body));
    // The versions of a key come together, the newest first.
    for (const S3Versions::Version& version : versions.versions) {
      if (version.key <= visited) continue;
      visited = version.key;
      if (!visit(version)) return absl::OkStatus();
    }
    if (!versions.truncated) return absl::OkStatus();
    // The head of a log has a version for each minute: the rest of a visited key is skipped.
    page.query["key-marker"] = versions.next_key;
    page.query.erase("version-id-marker");
    if (versions.next_key != visited && !versions.next_id.empty()) {
      page.query["version-id-marker"] = versions.next_id;
    }
  }
}

absl::StatusOr<std::string> NewestVersionId(S3Client& client, const std::string& key,
                                            const Deadline& deadline) {
  std::string id;
  RETURN_IF_ERROR(
      ForEachNewestVersion(client, key, "", deadline, [&](const S3Versions::Version& first) {
        if (first.key == key) id = first.id;
        return false;
      }));
  if (!id.empty()) return id;
  return base::MakeStatus(absl::StatusCode::kNotFound, "{}/{}: no version of it is left",
                          client.where(), key);
}

}  // namespace stores
