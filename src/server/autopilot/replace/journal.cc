#include "replace/journal.h"

#include <algorithm>
#include <array>
#include <sstream>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "base/time_text.h"
#include "base/urls.h"
#include "member/replaced_dir.h"

namespace replace {
namespace {

constexpr std::array<std::string_view, 5> kCauseNames = {"empty", "damaged", "lost-log", "removed",
                                                         "new"};
constexpr size_t kReplacementsKept = 10;
constexpr size_t kUrlBytesMax = 1024;
constexpr uint64_t kJournalBytesMax = 1 << 20;

// A word that is wrong leaves a default, so that the text and its encoding differ.
Replacement ReadReplacement(std::istream& words) {
  std::string time, cause, cluster_id, old_id, new_id, role, state;
  words >> time >> cause >> cluster_id >> old_id >> new_id >> role >> state;
  Replacement read{.time = base::ParseRfc3339(time).value_or(base::Duration{}),
                   .promote = role == "voter",
                   .done = state == "done"};
  for (size_t i = 0; i < kCauseNames.size(); ++i) {
    if (cause == kCauseNames[i]) read.cause = static_cast<Cause>(i);
  }
  base::ParseHexId(cluster_id, &read.cluster_id);
  base::ParseHexId(old_id, &read.old_id);
  base::ParseHexId(new_id, &read.new_id);
  return read;
}

}  // namespace

std::string_view CauseName(Cause cause) { return kCauseNames.at(static_cast<size_t>(cause)); }

const Replacement* Journal::pending() const {
  return replacements.empty() || replacements.back().done ? nullptr : &replacements.back();
}

size_t Journal::CountRecent(base::Duration now) const {
  const auto is_recent = [now](const Replacement& one) {
    return one.cause != Cause::kNew && now - one.time < kDay;
  };
  return static_cast<size_t>(std::count_if(replacements.begin(), replacements.end(), is_recent));
}

void Journal::Append(const Replacement& replacement) {
  if (!replacements.empty()) replacements.back().done = true;
  replacements.push_back(replacement);
  if (replacements.size() > kReplacementsKept) replacements.erase(replacements.begin());
}

bool IsUsableUrl(std::string_view url) {
  const auto is_visible = [](char c) { return c > ' ' && c <= '~'; };
  return url.size() <= kUrlBytesMax && std::all_of(url.begin(), url.end(), is_visible) &&
         base::ParseUrl(url).ok();
}

std::string EncodeJournal(const Journal& journal) {
  std::string text = "engram-replacements 1\n";
  for (const std::string& url : journal.peer_urls) text += fmt::format("peer {}\n", url);
  for (const Replacement& one : journal.replacements) {
    text += fmt::format("replacement {} {} {:x} {:x} {:x} {} {}\n", base::Rfc3339(one.time, 0),
                        CauseName(one.cause), one.cluster_id, one.old_id, one.new_id,
                        one.promote ? "voter" : "learner", one.done ? "done" : "pending");
  }
  return text + fmt::format("crc32c {:08x}\n", base::Crc32c(0, text));
}

absl::StatusOr<Journal> DecodeJournal(std::string_view text) {
  Journal journal;
  std::istringstream words{std::string(text)};
  for (std::string word; words >> word;) {
    if (word == "replacement") journal.replacements.push_back(ReadReplacement(words));
    if (word == "peer" && words >> word) journal.peer_urls.insert(word);
  }
  if (EncodeJournal(journal) != text) return absl::FailedPreconditionError("it is damaged");
  return journal;
}

std::string ReplacedDir(const std::string& data_dir) {
  return base::JoinPath(data_dir, member::kReplacedDirName);
}

std::string JournalPath(const std::string& data_dir) {
  return base::JoinPath(ReplacedDir(data_dir), "journal");
}

absl::StatusOr<Journal> ReadJournal(base::Files& files, const std::string& data_dir) {
  const std::string path = JournalPath(data_dir);
  const absl::StatusOr<base::FileInfo> info = files.Stat(path);
  if (absl::IsNotFound(info.status())) return Journal();
  RETURN_IF_ERROR(info.status());
  std::string text;
  if (info->size_bytes <= kJournalBytesMax) {
    ASSIGN_OR_RETURN(text, base::ReadFile(files, path));
  }
  absl::StatusOr<Journal> journal = DecodeJournal(text);
  if (journal.ok()) return journal;
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "{} is damaged; check the disk, then delete that file", path);
}

absl::Status WriteJournal(base::Files& files, const std::string& data_dir, const Journal& journal) {
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, ReplacedDir(data_dir), 0700));
  // A process that was killed may have made the folder and not got to this sync.
  RETURN_IF_ERROR(files.SyncDirectory(data_dir));
  return base::WriteFileAtomically(files, JournalPath(data_dir), EncodeJournal(journal), 0600);
}

}  // namespace replace
