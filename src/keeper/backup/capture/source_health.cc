#include "capture/source_health.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <memory>
#include <utility>

#include "base/status.h"
#include "web/client.h"

namespace capture {
namespace {

constexpr size_t kPageBytesMax = size_t{16} << 20;
// So many say what is usual.
constexpr double kUsualCount = 20;

// No number of seconds, writes or bytes is larger; nor is what is none.
constexpr double kValueMax = 1e15;

// The value of a sample without labels.
std::optional<double> Sample(std::string_view page, std::string_view name) {
  for (size_t at = 0; at < page.size();) {
    const size_t end = std::min(page.find('\n', at), page.size());
    const std::string_view line = page.substr(at, end - at);
    at = end + 1;
    if (!line.starts_with(name) || line.size() <= name.size() || line[name.size()] != ' ') continue;
    const std::string_view text = line.substr(name.size() + 1);
    double value = 0;
    const auto parsed = std::from_chars(text.data(), text.data() + text.size(), value);
    if (parsed.ec == std::errc() && std::abs(value) <= kValueMax) return value;
  }
  return std::nullopt;
}

bool ReadLatency(std::string_view page, const std::string& name, Vitals::Latency* out) {
  const auto seconds = Sample(page, name + "_sum");
  const auto count = Sample(page, name + "_count");
  if (!seconds || !count) return false;
  *out = {.seconds = *seconds, .count = *count};
  return true;
}

// The mean of what came between two looks; nothing when it is too little to say.
std::optional<double> Mean(const Vitals::Latency& from, const Vitals::Latency& to,
                           double count_min) {
  const double count = to.count - from.count;
  if (count < count_min || count <= 0) return std::nullopt;
  return (to.seconds - from.seconds) / count;
}

std::optional<double> Usual(const std::optional<Vitals::Latency>& before,
                            const Vitals::Latency& now) {
  if (before.has_value()) {
    if (const auto mean = Mean(*before, now, kUsualCount)) return mean;
  }
  return Mean({}, now, kUsualCount);
}

std::string Milliseconds(double seconds) { return fmt::format("{:.1f} ms", seconds * 1e3); }

}  // namespace

std::optional<Vitals> ParseVitals(std::string_view page) {
  Vitals vitals;
  const bool fsync = ReadLatency(page, "etcd_disk_wal_fsync_duration_seconds", &vitals.fsync);
  const bool commit =
      ReadLatency(page, "etcd_disk_backend_commit_duration_seconds", &vitals.commit);
  if (!fsync && !commit) return std::nullopt;
  vitals.leader_changes = Sample(page, "etcd_server_leader_changes_seen_total").value_or(0);
  const auto quota = Sample(page, "etcd_server_quota_backend_bytes");
  const auto size = Sample(page, "etcd_mvcc_db_total_size_in_bytes");
  if (quota && size && *quota > 0) vitals.space_left = *quota - *size;
  return vitals;
}

absl::StatusOr<Vitals> ReadVitals(const MetricsAccess& access, base::Duration timeout) {
  const std::string address = access.url + "/metrics";
  const absl::StatusOr<web::Response> page =
      web::Client().Send({.url = address,
                          .body_bytes_max = kPageBytesMax,
                          .timeout = timeout,
                          .tls = {.ca_file = access.ca_file,
                                  .cert_file = access.cert_file,
                                  .key_file = access.key_file},
                          .proxy = ""});
  if (!page.ok() || page->status != 200) {
    return base::MakeStatus(absl::StatusCode::kUnavailable, "{}: {}", address,
                            page.ok() ? fmt::format("status {}", page->status)
                                      : std::string(base::Message(page.status())));
  }
  const std::optional<Vitals> vitals = ParseVitals(page->body);
  if (!vitals.has_value()) {
    return base::MakeStatus(absl::StatusCode::kUnavailable,
                            "{}: the page tells neither fsync nor commit times", address);
  }
  return *vitals;
}

SourceWatch::SourceWatch(base::Clock& clock, const SourceWatchOptions& options, Look look,
                         Wait wait, Tell tell, std::optional<Vitals> before)
    : clock_(clock),
      options_(options),
      look_(std::move(look)),
      wait_(std::move(wait)),
      tell_(std::move(tell)) {
  absl::StatusOr<Vitals> now = look_();
  well_since_ = looked_ = clock_.Monotonic();
  if (!now.ok()) {
    unwatched_ = now.status();
    return;
  }
  // A member that counts less than before was started anew.
  const bool same = before.has_value() && before->fsync.count <= now->fsync.count &&
                    before->commit.count <= now->commit.count;
  fsync_before_ = Usual(same ? std::optional(before->fsync) : std::nullopt, now->fsync);
  commit_before_ = Usual(same ? std::optional(before->commit) : std::nullopt, now->commit);
  space_at_begin_ = now->space_left;
  last_ = judged_ = *now;
}

std::string SourceWatch::Suffering(const Vitals& now, double factor) {
  std::string why;
  const double floor = std::chrono::duration<double>(options_.floor).count();
  const auto judge = [&](const char* name, const Vitals::Latency& from, const Vitals::Latency& to,
                         const std::optional<double>& before) {
    const auto mean = Mean(from, to, options_.count_min);
    if (!mean || !before || *mean < floor || *mean < factor * *before) return;
    why += fmt::format("{}{} {}, {} before", why.empty() ? "" : "; ", name, Milliseconds(*mean),
                       Milliseconds(*before));
  };
  judge("fsync", judged_.fsync, now.fsync, fsync_before_);
  judge("commit", judged_.commit, now.commit, commit_before_);
  if (now.leader_changes > judged_.leader_changes) {
    why += fmt::format("{}the leader changed", why.empty() ? "" : "; ");
  }
  // Too few to say anything are judged together with those of the next look.
  const bool enough = now.fsync.count - judged_.fsync.count >= options_.count_min ||
                      now.commit.count - judged_.commit.count >= options_.count_min;
  if (enough || !why.empty()) judged_ = now;
  return why;
}

absl::Status SourceWatch::AtPiece() {
  const base::Duration every =
      std::clamp((looked_ - well_since_) / 4, options_.look_every, options_.look_every_max);
  if (!unwatched_.ok() || clock_.Monotonic() - looked_ < every) return absl::OkStatus();
  bool suffers = false;
  while (true) {
    absl::StatusOr<Vitals> now = look_();
    looked_ = clock_.Monotonic();
    if (!now.ok()) {
      unwatched_ = now.status();
      if (suffers) tell_(false, "its metrics cannot be had any more");
      return absl::OkStatus();
    }
    last_ = *now;
    if (options_.urgent()) {
      if (suffers) tell_(false, "the archive waits for it");
      return absl::OkStatus();
    }
    // A snapshot that is open keeps old pages from being used again: to wait would make it worse.
    if (short_of_space() || paused_ >= options_.pause_max) {
      if (suffers)
        tell_(false, short_of_space() ? "its db is short of space" : "pause_max is over");
      return absl::OkStatus();
    }
    const std::string why = Suffering(*now, suffers ? options_.recovered : options_.suffers);
    if (why.empty()) {
      if (suffers) tell_(false, "it recovered");
      return absl::OkStatus();
    }
    if (!suffers) {
      suffers = true;
      if (why_.empty()) why_ = why;
      tell_(true, why);
    }
    const base::Duration began = clock_.Monotonic();
    if (wait_(options_.look_every)) return absl::CancelledError("stopped");
    well_since_ = clock_.Monotonic();
    paused_ += well_since_ - began;
  }
}

bool SourceWatch::short_of_space() const {
  return space_at_begin_ && last_ && last_->space_left &&
         *last_->space_left <= std::max(0.0, *space_at_begin_ * 0.75);
}

std::string SourceWatch::Summary() const {
  if (why_.empty()) return {};
  return fmt::format("paused {:.0f} s: {}", std::chrono::duration<double>(paused_).count(), why_);
}

}  // namespace capture
