// What a long log costs its reader: writes one of so many half-second segments (the first argument;
// 200,000 if missing), reads it, and asks what the commands ask of it. One line per measurement.
// The second argument is a folder in which log and configuration stay, for `engram-keeper --config
// FOLDER/keeper.yaml` to be timed on; it must be empty.
#include <fmt/format.h>
#include <malloc.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "base/random.h"
#include "base/sha256.h"
#include "base/time_text.h"
#include "catalog/plan.h"
#include "catalog/retention.h"
#include "catalog/rollup.h"
#include "catalog/windows.h"
#include "ledger/load.h"
#include "stores/file_store.h"

namespace ledger {
namespace {

using std::chrono::hours;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

constexpr base::Duration kSegmentEvery = milliseconds(500);
constexpr int kSegmentsOfRollUp = 1200;
constexpr int kSegmentsOfFull = 600;
constexpr int kSegmentsOfHole = 20'000;
constexpr std::string_view kFirstRecipient =
    "age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg";
constexpr std::string_view kSecondRecipient =
    "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa";
const Place kPlace{.cluster = "bench",
                   .timeline = {.cluster_id = 0x14f2a7c3d9e0b586, .number = 17},
                   .writer = "0123456789abcdef"};

double Now() { return std::chrono::duration<double>(base::SystemClock().Monotonic()).count(); }

// VmHWM or VmRSS of this process.
double StatusMiB(std::string_view field) {
  std::ifstream status("/proc/self/status");
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with(field)) return std::stod(line.substr(field.size() + 1)) / 1024;
  }
  return 0;
}

class Meter {
 public:
  explicit Meter(std::string name) : name_(std::move(name)) {
    malloc_trim(0);
    std::ofstream("/proc/self/clear_refs") << "5";  // VmHWM begins anew
    resident_ = StatusMiB("VmRSS");
    began_ = Now();
  }
  void Done(uint64_t each) const {
    const double took = Now() - began_;
    const double peak = StatusMiB("VmHWM") - resident_;
    fmt::print("{:<36} {:8.2f} s {:8.2f} us each {:8.0f} MiB more at the peak {:6.0f} bytes each\n",
               name_, took, took * 1e6 / static_cast<double>(each), peak,
               peak * (1 << 20) / static_cast<double>(each));
    std::fflush(stdout);
  }

 private:
  const std::string name_;
  double resident_ = 0;
  double began_ = 0;
};

// A week of a keeper's life, faster.
class Writing {
 public:
  Writing(LogWriter& log, int segments) : log_(log), begin_(base::SystemClock().Wall()) {
    begin_ -= segments * kSegmentEvery;
  }

  void Run(int segments) {
    for (int i = 0; i < segments; ++i) {
      if (i % kSegmentsOfHole == kSegmentsOfHole - 1) Hole(i);
      Segment(i);
      if (i % kSegmentsOfFull == 0) Full(i);
      if (parts_.size() == kSegmentsOfRollUp) RollUp();
    }
  }

 private:
  void Note(const std::vector<Fact>& facts) { CHECK(log_.Append(facts).ok()); }
  std::string Digest() { return base::DigestToHex(base::Sha256(std::to_string(++digests_))); }

  catalog::Object Object(catalog::Kind kind, int i, int64_t first, int64_t last) {
    catalog::Object object{
        .kind = kind, .timeline = kPlace.timeline, .writer = std::string(kPlace.writer)};
    object.stored_bytes = 3000;
    object.plain_bytes = 9000;
    object.plain_sha256 = Digest();
    object.stored_sha256 = Digest();
    object.recipients = {std::string(kFirstRecipient), std::string(kSecondRecipient)};
    object.first_revision = first;
    object.last_revision = last;
    const catalog::Time at = begin_ + i * kSegmentEvery;
    object.first_seen = {.from = at, .to = at + milliseconds(2)};
    object.last_seen = {.from = at + milliseconds(490), .to = at + milliseconds(491)};
    object.keeper_version = "0.1.0";
    object.stores = {"disk"};
    return object;
  }

  void Segment(int i) {
    catalog::Object object =
        Object(catalog::Kind::kSegment, i, revision_ + 1, revision_ + kRevisions);
    revision_ = object.last_revision;
    object.previous_sha256 = previous_;
    previous_ = object.plain_sha256;
    object.events = kRevisions;
    object.name =
        fmt::format("{}/archive/live/{:016x}-{:016x}-{}.seg", kPlace.Folder(),
                    object.first_revision, revision_, base::CompactUtc(object.last_seen.to));
    Note({Stored{object}, Copied{.name = object.name, .store = "offsite"}});
    parts_.push_back(std::move(object));
  }

  void Full(int i) {
    catalog::Object object = Object(catalog::Kind::kFull, i, revision_, revision_);
    object.compact_revision = std::max<int64_t>(1, revision_ - 15'000);
    object.name = fmt::format("{}/fulls/{:016x}-{}-1.db.zst.age", kPlace.Folder(), revision_,
                              base::CompactUtc(object.last_seen.to));
    object.server_version = "3.7.3";
    object.storage_version = "3.7.0";
    object.key_count = 40'000;
    for (int n = 0; n < 40; ++n) {
      object.prefix_counts[fmt::format("/registry/resource-{}/", n)] = 1000;
    }
    const catalog::Proof proof{.method = catalog::Proof::Method::kRows,
                               .from = object.compact_revision,
                               .to = revision_,
                               .rows = 40'000,
                               .against = "archive",
                               .at = object.last_seen.to};
    Note({Stored{object}, Copied{.name = object.name, .store = "offsite"},
          Proven{.name = object.name, .proof = proof}});
  }

  void RollUp() {
    catalog::RollUp roll_up{.level = 1};
    for (const catalog::Object& part : parts_) roll_up.parts.push_back(&part);
    catalog::Object container = catalog::ContainerOf(roll_up, kPlace.writer);
    container.plain_sha256 = container.stored_sha256 = Digest();
    container.stores = {"disk", "offsite"};
    Note({Stored{container}, Reread{.name = container.name, .store = "disk"},
          Reread{.name = container.name, .store = "offsite"}});
    parts_.clear();
  }

  // Revisions that were lost, and are in no full.
  void Hole(int i) {
    const catalog::Time at = begin_ + i * kSegmentEvery;
    Note({HoleFound{{.first_revision = revision_ + 1,
                     .last_revision = revision_ + kRevisions,
                     .from = at,
                     .to = at + seconds(1),
                     .why = "compacted while the keeper was down"}}});
    revision_ += kRevisions;
  }

  static constexpr int64_t kRevisions = 50;

  LogWriter& log_;
  base::Duration begin_;
  uint64_t digests_ = 0;
  int64_t revision_ = 17;
  std::string previous_;
  std::vector<catalog::Object> parts_;  // of the next roll-up
};

std::shared_ptr<stores::Store> OpenStore(base::Random& random, const std::string& root) {
  CHECK(base::MakeDirectories(base::PosixFiles(), root, 0700).ok());
  auto store =
      stores::FileStore::Open(base::PosixFiles(), base::SystemClock(), random, {.root = root});
  CHECK(store.ok());
  return *std::move(store);
}

void WriteFile(const std::string& path, std::string_view text) {
  CHECK(base::WriteFileAtomically(base::PosixFiles(), path, text, 0600).ok());
}

void WriteConfiguration(const std::string& dir, const vault::SigningKey& key) {
  WriteFile(base::JoinPath(dir, "sign"), key.ToSecret().view());
  WriteFile(base::JoinPath(dir, "keeper.yaml"),
            fmt::format("state_dir: {0}/state\n"
                        "encryption: none\n"
                        "signing_key_file: {0}/sign\n"
                        "stores:\n"
                        "  - {{name: disk, type: file, path: {0}/disk}}\n"
                        "  - {{name: offsite, type: file, path: {0}/offsite}}\n"
                        "clusters:\n"
                        "  - name: bench\n"
                        "    endpoints: [\"http://127.0.0.1:1\"]\n"
                        "    policy: critical\n"
                        "    stores: [disk, offsite]\n",
                        dir));
}

void AskTheCatalog(const catalog::Inventory& inventory) {
  const uint64_t objects = inventory.objects.size();
  const catalog::Time now = base::SystemClock().Wall();
  const auto measure = [&](const char* name, auto work) {
    const Meter meter(name);
    work();
    meter.Done(objects);
  };
  measure("windows", [&] { CHECK(!catalog::FindWindows(inventory).empty()); });
  measure("plan for latest",
          [&] { CHECK(catalog::Find(inventory, catalog::Latest{}, std::nullopt).ok()); });
  const catalog::Time middle = inventory.objects[objects / 2].last_seen.to;
  measure("plan for a time",
          [&] { CHECK(catalog::Find(inventory, catalog::Target(middle), std::nullopt).ok()); });
  measure("retention, a window of 7 days", [&] {
    CHECK(!catalog::Retain(now, inventory, {.window = hours(24 * 7)}).keeps.empty());
  });
  measure("retention, a window of an hour",
          [&] { CHECK(!catalog::Retain(now, inventory, {.window = hours(1)}).keeps.empty()); });
  measure("roll-ups that are due", [&] {
    catalog::DueRollUps(now, inventory, kPlace.writer, kPlace.writer,
                        {.spans = {minutes(10), hours(6)}});
  });
}

void Main(int segments, const std::string& dir, bool stays) {
  base::SeededRandom random(7);
  const vault::SigningKey key = vault::SigningKey::Generate(random);
  const std::shared_ptr<stores::Store> disk = OpenStore(random, base::JoinPath(dir, "disk"));
  const std::shared_ptr<stores::Store> offsite = OpenStore(random, base::JoinPath(dir, "offsite"));
  const std::string logs = base::JoinPath(dir, "state/logs");
  const auto open = [&] {
    auto log = LogWriter::Open(base::PosixFiles(), base::SystemClock(), logs, kPlace, key);
    CHECK(log.ok());
    return *std::move(log);
  };
  const stores::Deadline deadline = stores::Deadline::In(base::SystemClock(), hours(1));
  uint64_t records = 0;
  {
    const auto log = open();
    CHECK(log->Append({Opened{.cluster = "bench",
                              .cluster_id = kPlace.timeline.cluster_id,
                              .keeper_version = "0.1.0",
                              .public_key = key.verifying_key().ToString(),
                              .why = "first seen"}})
              .ok());
    Writing(*log, segments).Run(segments);
    const Watched watched{.revision = 17, .at = base::SystemClock().Wall()};
    CHECK(log->SignHead("disk", *disk, watched, deadline).ok());
    CHECK(log->SignHead("offsite", *offsite, watched, deadline).ok());
    records = log->last_seq();
  }
  fmt::print("{} segments, {} records\n", segments, records);
  {
    const Meter meter("a writer opens its log");
    open();
    meter.Done(records);
  }
  const auto load = [&](const char* name, const std::vector<ReadableStore>& stores) {
    const Meter meter(name);
    auto catalog =
        LoadCatalog(base::SystemClock(), stores, "bench",
                    {.trusted = {key.verifying_key()}, .timeout = std::chrono::minutes(20)});
    CHECK(catalog.ok() && catalog->findings.empty());
    meter.Done(records);
    return *std::move(catalog);
  };
  load("reading it from two stores", {{"disk", disk}, {"offsite", offsite}});
  const Catalog catalog = load("reading it from one store", {{"disk", disk}});
  AskTheCatalog(catalog.inventory);
  if (stays) {
    WriteConfiguration(dir, key);
    fmt::print("engram-keeper --config {} status\n", base::JoinPath(dir, "keeper.yaml"));
  } else {
    CHECK(base::RemoveTree(base::PosixFiles(), dir).ok());
  }
}

}  // namespace
}  // namespace ledger

int main(int argc, char** argv) {
  const int segments = argc > 1 ? std::atoi(argv[1]) : 200'000;
  std::string dir = "/tmp/ledger_benchmark.XXXXXX";
  if (argc > 2) {
    dir = argv[2];
  } else {
    CHECK(mkdtemp(dir.data()) != nullptr);
  }
  ledger::Main(segments, dir, argc > 2);
  return 0;
}
