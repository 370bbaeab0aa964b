#include "capture/archiver.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "capture/assembler.h"
#include "capture/met_leases.h"
#include "capture/quorum.h"
#include "client/methods.h"
#include "depot/sealed_file.h"
#include "proto/rpc.pb.h"

namespace capture {
namespace {

constexpr base::Duration kCallTimeout = std::chrono::seconds(5);
constexpr base::Duration kProgressEvery = std::chrono::seconds(1);
// A segment that closed just after a measurement would lack the revisions still on their way, and
// so could not be counted as covering anything. One that is this close to its end closes first.
constexpr base::Duration kCloseBeforeMeasuring = std::chrono::milliseconds(100);
// After a longer pause, such as that of a full spool, the watch may have fallen behind unseen.
constexpr base::Duration kMeasurementLasts = 2 * kProgressEvery;
// How long a member may take for a linearizable read before it is left: for another one, or, where
// there is none, for a new connection.
constexpr base::Duration kLagMax = std::chrono::seconds(3);
constexpr base::Duration kLagMaxAlone = std::chrono::seconds(10);
constexpr base::Duration kPromptResponse = std::chrono::milliseconds(500);
// A stream that owes revisions and sends nothing is dead, whatever TCP says.
constexpr base::Duration kSilenceMax = std::chrono::seconds(20);
// A wall clock that moves by more than this against the steady one was set; what is less is taken
// for a slow machine or a clock that is steered.
constexpr base::Duration kStepMin = std::chrono::seconds(1);
// Measurements of the lag that wait for their revision; an hour's.
constexpr size_t kOwedMax = 3600;
// So long a look-up of leases waits for a pause in the watch, in which it holds up no revision.
constexpr base::Duration kLeasesWaitMax = std::chrono::milliseconds(100);
constexpr base::Duration kRowsEvery = std::chrono::minutes(10);
constexpr int kReadFailuresMax = 3;
constexpr size_t kSaltBytes = 16;
// At the default level, compression is a quarter of a busy keeper's CPU time.
constexpr int kSegmentCompressionLevel = 2;

}  // namespace

struct Archiver::State {
  Cluster& cluster;
  base::Files& files;
  base::Clock& clock;
  base::Random& random;
  ArchiverOptions options;
  ArchiveSink& sink;

  std::mutex mutex;
  bool stopping = false;
  client::Stream* stream = nullptr;  // to be cancelled by Stop()

  bool Stopping() {
    const std::lock_guard lock(mutex);
    return stopping;
  }
};

// One watch stream, from its opening to its end.
class Archiver::Session {
 public:
  explicit Session(State& state)
      : s_(state),
        options_(state.options),
        assembler_(state.options.position.revision + 1),
        keys_(state.options.position.revision),
        leases_(state.cluster.network(), state.clock) {}

  std::optional<ArchiveEnd> Step() {
    const bool stopping = s_.Stopping();
    if (!stalled_.ok()) StoreClosed();
    if (!end_.has_value() && (stopping || stalled_.ok())) {
      if (stopping) {
        end_ = ArchiveEnd{.why = ArchiveEnd::Why::kStopped};
      } else {
        end_ = stream_ == nullptr ? Open() : Read();
      }
      // What is whole is kept, however the stream ended; of another history nothing is.
      if (end_.has_value() && end_->why != ArchiveEnd::Why::kAnotherHistory &&
          end_->why != ArchiveEnd::Why::kOtherState) {
        CloseSegment();
        ReportRows();
      }
    }
    return stalled_.ok() || stopping ? end_ : std::nullopt;
  }

  const absl::Status& stalled() const { return stalled_; }
  absl::Status unproven() const {
    return read_failures_ >= kReadFailuresMax ? read_failure_ : absl::OkStatus();
  }

 private:
  static ArchiveEnd Failed(std::string text) {
    return {.why = ArchiveEnd::Why::kFailed, .text = std::move(text)};
  }
  static ArchiveEnd AnotherHistory(std::string text) {
    return {.why = ArchiveEnd::Why::kAnotherHistory, .text = std::move(text)};
  }

  static ArchiveEnd Gap(std::string text) {
    return {.why = ArchiveEnd::Why::kGap, .text = std::move(text)};
  }

  std::optional<ArchiveEnd> Open() {
    const base::Duration began = s_.clock.Monotonic();
    const auto source =
        ChooseArchiveSource(s_.cluster.SurveyQuorum(kCallTimeout), options_.avoided_member);
    if (!source.ok()) return Failed(std::string(base::Message(source.status())));
    source_ = *source;
    auto client = s_.cluster.ClientOf(source_.endpoint, kCallTimeout);
    if (!client.ok()) return Failed(client::ErrorText(client.status()));
    client_ = *std::move(client);
    auto opened =
        client_->OpenStream(client::kWatchMethod, {.require_leader = true, .fail_fast = true});
    if (!opened.ok()) return Failed(client::ErrorText(opened.status()));
    // The newest archived revision is asked for again, so that a compaction at the next one cancels
    // the watch: before 3.5.18, etcd would leave out that revision's deletions.
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(std::string(1, '\0'));
    create.set_range_end(std::string(1, '\0'));
    create.set_start_revision(began_after_);
    create.set_fragment(true);
    const absl::Status written = (*opened)->Write(request);
    if (!written.ok()) return Failed(client::ErrorText(written));
    stream_ = *std::move(opened);
    // Of a clock that was set back since, no moment is known at which what comes was not there.
    const base::Duration now = s_.clock.Wall();
    not_yet_seen_ = options_.position.at <= now ? options_.position.at : base::Duration(0);
    heard_ = base::Now(s_.clock);
    stream_heard_ = heard_.steady;
    owed_.push_back({.revision = source_.revision, .asked = began});
    progress_asked_ = heard_.steady - kProgressEvery;
    run_ = s_.random.Next() | 1;
    {
      const std::lock_guard lock(s_.mutex);
      s_.stream = stream_.get();
    }
    if (options_.read_budget != nullptr) next_page_at_ = options_.read_budget->next_read_at();
    if (s_.clock.Monotonic() >= next_page_at_) ReadKeys();
    return std::nullopt;
  }

  // One page. The watch is served between two of them, and the member gets a rest.
  void ReadKeys() {
    const base::Duration began = s_.clock.Monotonic();
    read_failure_ = keys_.ReadPage(*client_);
    read_failures_ = read_failure_.ok() ? 0 : read_failures_ + 1;
    const base::Duration now = s_.clock.Monotonic();
    if (options_.read_budget != nullptr && read_failure_.ok())
      options_.read_budget->Spend(now - began, now);
    const base::Duration rest = read_failure_.ok() ? (now - began) / 2 : kProgressEvery;
    next_page_at_ = keys_.all_read() ? now : now + rest;
  }

  // Gives the revisions so far their digests: in the open segment, or else by a witness.
  void FinishReading() {
    const States states = keys_.Finish();
    newest_state_ = states.digests.back();
    Compare(states);
    ArchivePosition& stored = options_.position;
    if (writer_.has_value()) {
      std::vector<events::StateDigest> open;
      for (int64_t r = stored.revision + 1; r <= states.last(); ++r) open.push_back(states.At(r));
      writer_->SetStates(open);
      state_before_ = states.At(stored.revision);
    }
    bool proven = states.first == began_after_;
    if (stored.revision > began_after_ && stored.revision >= states.first) {
      const auto end = states.digests.begin() + (stored.revision - states.first + 1);
      proven &= s_.sink
                    .Witness({.timeline = options_.timeline,
                              .run = run_,
                              .first_revision = states.first,
                              .states = {states.digests.begin(), end}})
                    .ok();
    }
    if (other_state_.has_value()) return;
    stored.state = states.At(stored.revision);
    stored.member_id = source_.member_id;
    stored.unproven = !proven;
    s_.sink.KeysRead(states, stored);
    ReportRows();
  }

  void ReportRows() {
    rows_reported_at_ = s_.clock.Monotonic();
    if (!keys_.finished() || std::exchange(rows_reported_, keys_.newest()) == keys_.newest())
      return;
    s_.sink.Rows({keys_.newest(), newest_state_, source_.member_id}, keys_.rows());
  }

  void Compare(const States& states) {
    for (const KnownState& known : options_.expected) Compare(known, states.At(known.revision));
  }
  void Compare(const KnownState& known, events::StateDigest found) {
    if (found == 0 || found == known.digest || other_state_.has_value()) return;
    other_state_ = ArchiveEnd{
        .why = ArchiveEnd::Why::kOtherState,
        .text = fmt::format("revision {} is not what it was when it was archived", known.revision),
        .expected = known,
        .found = {known.revision, found, source_.member_id}};
  }

  std::optional<ArchiveEnd> Read() {
    const client::Stream::ReadResult result = stream_->Read(&response_, UntilNextTimer());
    if (result == client::Stream::ReadResult::kEnd) {
      if (s_.Stopping()) return ArchiveEnd{.why = ArchiveEnd::Why::kStopped};
      const absl::Status status = stream_->Finish();
      return Failed(status.ok() ? "the server ended the watch" : client::ErrorText(status));
    }
    // Only now: the watch has outlasted the last page, so that came over the same connection.
    if (keys_.all_read() && !keys_.finished()) FinishReading();
    if (other_state_.has_value()) return other_state_;
    if (result == client::Stream::ReadResult::kMessage) {
      if (std::optional<ArchiveEnd> end = Take(response_); end.has_value()) return end;
    }
    if (s_.Stopping()) return std::nullopt;
    LookUpLeases(/*watch_pauses=*/result == client::Stream::ReadResult::kTimeout);
    if (std::optional<ArchiveEnd> end = OnTimers(); end.has_value()) return end;
    if (!keys_.all_read() && s_.clock.Monotonic() >= next_page_at_) ReadKeys();
    return std::nullopt;
  }

  base::Duration UntilNextTimer() const {
    const base::Duration now = s_.clock.Monotonic();
    base::Duration next = progress_asked_ + kProgressEvery;
    if (writer_.has_value()) next = std::min(next, segment_opened_ + interval_);
    if (!keys_.finished()) next = std::min(next, next_page_at_);
    if (leases_.worth_asking()) next = now;
    return std::max(next - now, base::Duration(std::chrono::milliseconds(1)));
  }

  std::optional<ArchiveEnd> OnTimers() {
    const base::Duration now = s_.clock.Monotonic();
    const bool measure = now - progress_asked_ >= kProgressEvery;
    const base::Duration early = measure ? kCloseBeforeMeasuring : base::Duration(0);
    if (now - segment_opened_ >= interval_ - early) CloseSegment();
    if (now - rights_asked_ >= kProgressEvery && interval_ > kProgressEvery) LookUpRights();
    if (now - rows_reported_at_ >= kRowsEvery) ReportRows();
    if (!measure) return std::nullopt;
    std::optional<ArchiveEnd> end = MeasureLag();
    progress_asked_ = s_.clock.Monotonic();
    return end;
  }

  absl::StatusOr<int64_t> AskQuorumRevision() {
    // A cluster that hangs may be about to take this host with it, so the open segment does not
    // wait.
    if (writer_.has_value() && interval_ > options_.segment_every) {
      absl::StatusOr<int64_t> newest = QuorumRevision(*client_, kPromptResponse);
      if (newest.ok()) return newest;
      CloseSegment();
    }
    return QuorumRevision(*client_, LagMax());
  }

  base::Duration LagMax() const {
    return s_.cluster.endpoints().size() > 1 ? kLagMax : kLagMaxAlone;
  }

  // Compares what has come with the quorum's revision. The watch's own progress notifications would
  // not do: they speak for one member, and etcd sends none to a watch that starts in the future.
  std::optional<ArchiveEnd> MeasureLag() {
    const base::Instant asked = base::Now(s_.clock);
    FollowClock(asked);
    const auto newest = AskQuorumRevision();
    if (!newest.ok()) {
      // An election is waited for, because the next run would have to read all keys.
      CloseSegment();
      const base::Duration since = failing_since_.value_or(asked.steady);
      failing_since_ = since;
      if (absl::IsUnavailable(newest.status()) && asked.steady - since < LagMax())
        return std::nullopt;
      return Failed(fmt::format("{}: {}", source_.endpoint, client::ErrorText(newest.status())));
    }
    failing_since_.reset();
    member_lag_ = s_.clock.Monotonic() - asked.steady;
    const int64_t delivered = assembler_.next_revision() - 1;
    if (*newest < std::max(delivered, options_.position.revision)) {
      return Failed(fmt::format("{}: the revision fell to {}", source_.endpoint, *newest));
    }
    if (*newest == delivered) {
      not_yet_seen_ = std::max(not_yet_seen_, asked.wall);
      stream_heard_ = asked.steady;
      if (writer_.has_value() || !closed_.empty()) return std::nullopt;
      s_.sink.Watched(options_.position, asked.wall);
      ReportCovered(asked.wall);
      return std::nullopt;
    }
    if (owed_.size() < kOwedMax) owed_.push_back({.revision = *newest, .asked = asked.steady});
    if (asked.steady - stream_heard_ <= kSilenceMax) return std::nullopt;
    return Gap(fmt::format("{} is at revision {}, but its watch sends nothing after {}",
                           source_.endpoint, *newest, delivered));
  }

  // Everything that came by `seen` is archived. That covers `seen` unless the quorum is known to
  // have had more.
  void ReportCovered(base::Duration seen) {
    std::optional<base::Duration> met;
    for (; !owed_.empty() && owed_.front().revision <= options_.position.revision;
         owed_.pop_front()) {
      met = owed_.front().asked;
    }
    if (owed_.empty()) {
      s_.sink.Covered(seen);
    } else if (met.has_value()) {
      const base::Instant now = base::Now(s_.clock);
      s_.sink.Covered(now.wall - (now.steady - *met));
    }
  }

  std::optional<ArchiveEnd> Take(const etcdserverpb::WatchResponse& response) {
    if (response.header().cluster_id() != options_.timeline.cluster_id) {
      return AnotherHistory(fmt::format("the cluster id changed from {:x} to {:x}",
                                        options_.timeline.cluster_id,
                                        response.header().cluster_id()));
    }
    source_.member_id = response.header().member_id();  // an endpoint may lead to several
    const base::Instant now = base::Now(s_.clock);
    FollowClock(now);
    if (response.canceled()) {
      if (response.compact_revision() > 0) {
        return ArchiveEnd{.why = ArchiveEnd::Why::kCompacted,
                          .compact_revision = response.compact_revision(),
                          .text = response.cancel_reason()};
      }
      return Failed(fmt::format("the watch was cancelled: {}", response.cancel_reason()));
    }
    if (response.events().empty()) return std::nullopt;
    stream_heard_ = now.steady;
    // A clock that is steered back by little makes no time run backwards here.
    const base::Duration seen = last_seen_ = std::max({now.wall, not_yet_seen_, last_seen_});
    const absl::Status taken = assembler_.Take(
        response, not_yet_seen_, seen,
        [&](std::string_view key, int64_t lease) {
          leases_.Meet(key, lease, assembler_.next_revision(), not_yet_seen_);
        },
        [&](WholeRevision& revision) { return TakeRevision(revision); });
    DateNextRevision(now, seen);
    if (other_state_.has_value()) return other_state_;
    if (!taken.ok()) return Gap(std::string(base::Message(taken)));
    return std::nullopt;
  }

  // Finds the latest time at which the next revision was not there yet. That is `seen`, less the
  // member's own lag, only if the watch is known to keep up: else what comes next may have been
  // there long before.
  void DateNextRevision(const base::Instant& now, base::Duration seen) {
    const int64_t next = assembler_.next_revision();
    const bool lags = !owed_.empty() && owed_.back().revision >= next;
    if (!lags && !failing_since_.has_value() && now.steady - progress_asked_ <= kMeasurementLasts) {
      not_yet_seen_ = std::max(not_yet_seen_, seen - member_lag_);
      return;
    }
    for (const Owed& owed : owed_) {
      if (owed.revision >= next) break;
      not_yet_seen_ = std::max(not_yet_seen_, now.wall - (now.steady - owed.asked));
    }
  }

  // Where the wall clock was set since the last answer, what comes is told by the clock as it is
  // now, in a segment of its own: within one, times never run backwards nor jump.
  void FollowClock(const base::Instant& now) {
    const base::Instant before = std::exchange(heard_, now);
    const base::Duration step = StepBetween(before, now);
    if (std::chrono::abs(step) < kStepMin) return;
    if (not_yet_seen_ > base::Duration(0)) not_yet_seen_ += step;
    last_seen_ = base::Duration(0);
    CloseSegment();
  }

  absl::Status TakeRevision(WholeRevision& revision) {
    events::RevisionView& view = revision.view;
    view.state = keys_.Apply(view);
    for (const KnownState& known : options_.expected) {
      if (known.revision == view.revision) Compare(known, view.state);
    }
    if (other_state_.has_value()) return absl::AbortedError(other_state_->text);
    if (!writer_.has_value()) OpenSegment(view.revision);
    writer_->Add(view);
    newest_state_ = view.state;
    rights_are_stale_ = true;
    s_.sink.Seen(revision, source_.member_id);
    if (writer_->bytes() >= options_.segment_bytes_max) CloseSegment();
    return absl::OkStatus();
  }

  // Of the last segment that was closed.
  std::string PreviousSha256() const {
    return closed_.empty() ? options_.position.previous_sha256
                           : base::DigestToHex(base::Sha256(closed_.back().plain));
  }

  void OpenSegment(int64_t first_revision) {
    uint64_t writer_id = 0;
    CHECK(base::ParseHex16(options_.writer, &writer_id));
    std::string previous;
    base::Digest digest;
    if (base::ParseDigest(PreviousSha256(), &digest)) {
      previous = base::DigestBytes(digest);
    }
    std::string salt(kSaltBytes, '\0');
    for (size_t at = 0; at < salt.size(); at += sizeof(uint64_t))
      base::StoreBe64(&salt[at], s_.random.Next());
    state_before_ = newest_state_;
    writer_.emplace(events::SegmentHeader{.cluster = options_.cluster,
                                          .cluster_id = options_.timeline.cluster_id,
                                          .timeline_revision = options_.timeline.number,
                                          .writer = writer_id,
                                          .first_revision = first_revision,
                                          .previous_sha256 = previous,
                                          .run = run_,
                                          .salt = salt});
    segment_opened_ = s_.clock.Monotonic();
    interval_ = std::max(options_.segment_every, s_.sink.LongerInterval());
  }

  // Soon: the member may be gone when the segment closes, and so may a short lease. But after the
  // revisions that have come, or the archive could take only one new lease for each round trip.
  void LookUpLeases(bool watch_pauses) {
    if (leases_.worth_asking()) {
      if (!watch_pauses && s_.clock.Monotonic() - no_lease_waited_ < kLeasesWaitMax) return;
      leases_.LookUp(*client_);
    }
    no_lease_waited_ = s_.clock.Monotonic();
  }

  // Users and roles are not in the archive, so a restore must know if they had changed. No segment
  // waits long for the answer.
  void LookUpRights() {
    if (!rights_are_stale_ || rights_refused_) return;
    const absl::StatusOr<uint64_t> rights = AskRights(*client_, kPromptResponse);
    rights_asked_ = s_.clock.Monotonic();
    rights_refused_ = !rights.ok() && !IsUnreachable(rights.status());
    if (!rights.ok()) return;
    rights_are_stale_ = false;
    rights_ = *rights;
    s_.sink.Rights(rights_);
  }

  // Closes the open segment, if there is one, and tries to store it.
  void CloseSegment() {
    if (!writer_.has_value()) return;
    LookUpRights();
    const events::SegmentWriter& open = *writer_;
    catalog::Object object;
    object.kind = catalog::Kind::kSegment;
    object.timeline = options_.timeline;
    object.writer = options_.writer;
    object.first_revision = open.next_revision() - open.revisions();
    object.last_revision = open.next_revision() - 1;
    object.events = open.events();
    object.first_seen = {open.first_seen_from(), open.first_seen_to()};
    object.last_seen = {open.last_seen_from(), open.last_seen_to()};
    object.previous_sha256 = PreviousSha256();
    object.member_id = source_.member_id;
    object.run = run_;
    object.state_before = state_before_;
    object.state = newest_state_;
    object.rights = rights_;
    object.keeper_version = options_.keeper_version;
    object.name = fmt::format("{}/{}/{}/archive/live/{:016x}-{:016x}-{}.seg", options_.cluster,
                              options_.timeline.Name(), options_.writer, object.first_revision,
                              object.last_revision, base::CompactUtc(object.last_seen.to));
    const base::Duration complete_at = std::min(object.last_seen.to, not_yet_seen_);
    const MetLeases::Grants grants = leases_.Take(*client_);
    if (!grants.complete) s_.sink.LeaseUnknown(object.last_revision);
    closed_.push_back({.object = std::move(object),
                       .plain = writer_->Finish(grants.all),
                       .complete_at = complete_at});
    writer_.reset();
    if (stalled_.ok()) StoreClosed();
  }

  // In their order, up to the first that fails.
  void StoreClosed() {
    for (; !closed_.empty(); closed_.pop_front()) {
      catalog::Object& object = closed_.front().object;
      const base::Duration complete_at = closed_.front().complete_at;
      stalled_ = Store(&object, closed_.front().plain);
      if (!stalled_.ok()) return;
      options_.position = {.revision = object.last_revision,
                           .state = object.state,
                           .member_id = object.member_id,
                           .unproven = object.state == 0,
                           .at = complete_at,
                           .previous_sha256 = object.plain_sha256};
      s_.sink.Watched(options_.position, complete_at);
      ReportCovered(complete_at);
    }
  }

  absl::Status Store(catalog::Object* object, const std::string& plain) {
    const std::string path = s_.sink.NewPath(object->name);
    vault::SealOptions seal = options_.seal;
    seal.compression_level = kSegmentCompressionLevel;
    ASSIGN_OR_RETURN(const vault::Sealed sealed,
                     depot::SealFile(s_.files, s_.random, path, seal,
                                     [&](vault::Sink& sink) { return sink.Write(plain); }));
    depot::SetSealed(sealed, object);
    return s_.sink.Segment(*object, path);
  }

  State& s_;
  ArchiverOptions& options_;
  MemberState source_;
  std::shared_ptr<client::Client> client_;  // of source_; outlives stream_
  std::unique_ptr<client::Stream> stream_;
  etcdserverpb::WatchResponse response_;
  std::optional<ArchiveEnd> end_;
  Assembler assembler_;
  RunState keys_;
  MetLeases leases_;
  base::Duration no_lease_waited_{0};  // by the steady clock
  const int64_t began_after_ = options_.position.revision;
  uint64_t run_ = 0;
  base::Duration next_page_at_{0};
  absl::Status read_failure_;
  int read_failures_ = 0;
  int64_t rows_reported_ = 0;  // their revision
  base::Duration rows_reported_at_{0};
  std::optional<ArchiveEnd> other_state_;
  struct Closed {
    catalog::Object object;
    std::string plain;
    base::Duration complete_at{0};  // no later revision was there then; 0: unknown
  };
  std::deque<Closed> closed_;  // not stored yet: one segment, and what one response added to it
  absl::Status stalled_;       // OK exactly while closed_ is empty between calls
  std::optional<events::SegmentWriter> writer_;
  base::Duration segment_opened_{0};
  base::Duration interval_{0};            // of the open segment
  events::StateDigest state_before_ = 0;  // the open segment
  events::StateDigest newest_state_ = 0;
  uint64_t rights_ = 0;
  bool rights_are_stale_ = false;  // revisions came since they were asked for
  bool rights_refused_ = false;
  base::Duration rights_asked_{0};
  std::optional<base::Duration> failing_since_;  // the measurements of the lag
  base::Duration not_yet_seen_{0};               // wall clock: what comes next was not there then
  base::Duration last_seen_{0};                  // wall clock: when the last events came
  base::Instant heard_;                          // when the clocks were last compared
  base::Duration stream_heard_{0};               // when the stream last sent events, or owed none
  base::Duration progress_asked_{0};
  base::Duration member_lag_{
      0};  // behind the quorum, at most: what its last linearizable read took
  struct Owed {
    int64_t revision = 0;     // that the quorum had
    base::Duration asked{0};  // by the steady clock
  };
  std::deque<Owed> owed_;  // not archived yet, oldest first
};

Archiver::Archiver(Cluster& cluster, base::Files& files, base::Clock& clock, base::Random& random,
                   ArchiverOptions options, ArchiveSink& sink)
    : state_(new State{cluster, files, clock, random, std::move(options), sink}),
      session_(std::make_unique<Session>(*state_)) {}
Archiver::~Archiver() = default;

std::optional<ArchiveEnd> Archiver::Step() { return session_->Step(); }
const absl::Status& Archiver::stalled() const { return session_->stalled(); }
absl::Status Archiver::unproven() const { return session_->unproven(); }

void Archiver::Stop() {
  const std::lock_guard lock(state_->mutex);
  state_->stopping = true;
  if (state_->stream != nullptr) state_->stream->Cancel();
}

}  // namespace capture
