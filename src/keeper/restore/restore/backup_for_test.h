// A snapshot and three segments in two stores in memory. For test code only; one thread.
#pragma once

#include <fmt/format.h>

#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "base/sha256.h"
#include "base/testing.h"
#include "bolt/db.h"
#include "catalog/rollup.h"
#include "events/segment.h"
#include "mvcc/key_value.h"
#include "snapshot/records.h"
#include "snapshot/replay.h"
#include "stores/testing/faulty_store.h"
#include "stores/testing/memory_store.h"
#include "support/memory_files.h"
#include "vault/seal.h"

namespace restore {

class StoredBackupTest : public testing::Test {
 protected:
  static constexpr catalog::Timeline kTimeline{.cluster_id = 0xabc, .number = 1};
  static constexpr base::Duration kLong = std::chrono::seconds(60);

  StoredBackupTest()
      : random_(5),
        identity_(vault::Identity::Generate(random_)),
        a_(NewStore(1)),
        b_(NewStore(2)) {
    golden_ = *base::ReadFile(base::PosixFiles(),
                              ENGRAM_SOURCE_DIR "/tests/data/bolt/etcd-3.7-snapshot.db");
    files_.Put("/golden.db", golden_);
    const auto opened = snapshot::OpenChecked(files_, base::SystemClock(), "/golden.db", {});
    EXPECT_OK(opened.status());
    bounds_ = *snapshot::BoundsOf(*opened->tx);
    hash_ = *snapshot::HashKvOf(*opened->tx, 0);
    inventory_.cluster = "prod";
    inventory_.timelines = {kTimeline};
    inventory_.objects.push_back(PutFull());
    for (int i = 0; i < 3; ++i) inventory_.objects.push_back(PutSegment(i));
  }

  std::shared_ptr<stores::FaultyStore> NewStore(uint64_t seed) {
    return std::make_shared<stores::FaultyStore>(
        std::make_unique<stores::MemoryStore>(base::SystemClock()), seed, stores::FaultRates{},
        stores::RealSleeper());
  }
  static stores::Deadline Soon() { return stores::Deadline::In(base::SystemClock(), kLong); }

  // Seals bytes and puts them into both stores.
  catalog::Object Put(catalog::Object object, std::string_view plain) {
    std::string sealed;
    vault::StringSink sink(&sealed, 1 << 26);
    auto sealing = vault::SealingSink::Open({.recipients = {identity_.recipient()}}, random_, sink);
    EXPECT_OK((*sealing)->Write(plain));
    EXPECT_OK((*sealing)->Finish());
    const vault::Sealed& facts = (*sealing)->sealed();
    object.timeline = kTimeline;
    object.writer = "0123456789abcdef";
    object.plain_bytes = facts.plain_bytes;
    object.stored_bytes = facts.stored_bytes;
    object.plain_sha256 = base::DigestToHex(facts.plain_sha256);
    object.stored_sha256 = base::DigestToHex(facts.stored_sha256);
    object.recipients = facts.recipients;
    object.stores = {"a", "b"};
    EXPECT_OK(a_->Put(object.name, stores::BytesContent(sealed), Soon()));
    EXPECT_OK(b_->Put(object.name, stores::BytesContent(sealed), Soon()));
    return object;
  }

  catalog::Object PutFull() {
    catalog::Object full;
    full.kind = catalog::Kind::kFull;
    full.name = "prod/t/w/fulls/1.db.zst.age";
    full.last_revision = bounds_.revision;
    full.compact_revision = bounds_.compact_revision;
    full.first_revision = 1;
    full.last_seen = {base::Duration(1), base::Duration(2)};
    full.proofs = {{.method = catalog::Proof::Method::kHashOfFile,
                    .to = bounds_.revision,
                    .compact_revision = 0,
                    .hash = hash_.hash}};
    return Put(full, golden_);
  }

  // Ten revisions of one put each, of which every third has a lease, and a deletion beside it.
  catalog::Object PutSegment(int number) {
    const int64_t first = bounds_.revision + 1 + 10 * number;
    events::SegmentWriter writer({.cluster = "prod",
                                  .cluster_id = kTimeline.cluster_id,
                                  .timeline_revision = kTimeline.number,
                                  .writer = 1,
                                  .first_revision = first});
    std::vector<events::LeaseGrant> grants;
    for (int64_t r = first; r < first + 10; ++r) {
      if (r % 3 == 0) grants.push_back({.id = 4000 + r, .ttl_seconds = 77});
      std::string put, deleted;
      mvcc::AppendKeyValue({.key = fmt::format("new/{}", r),
                            .create_revision = r,
                            .mod_revision = r,
                            .version = 1,
                            .value = "v",
                            .lease = r % 3 == 0 ? 4000 + r : 0},
                           &put);
      mvcc::AppendKeyValue({.key = fmt::format("new/{}", r - 5), .mod_revision = r}, &deleted);
      writer.Add({.revision = r,
                  .seen_from = base::Duration(r),
                  .seen_to = base::Duration(r + 1),
                  .events = {{false, put}, {true, deleted}}});
    }
    catalog::Object segment;
    segment.kind = catalog::Kind::kSegment;
    segment.name = fmt::format("prod/t/w/archive/live/{}.seg", number);
    segment.first_revision = first;
    segment.last_revision = first + 9;
    segment.events = 20;
    segment.first_seen = {base::Duration(first), base::Duration(first + 1)};
    segment.last_seen = {base::Duration(first + 9), base::Duration(first + 10)};
    return Put(segment, writer.Finish(grants));
  }

  // Puts the three segments into one container, in whose stores they are no longer for themselves.
  void RollUpIn(const std::set<std::string>& where) {
    catalog::RollUp roll_up{.level = 1, .parts = {}};
    std::string bytes;
    for (size_t i = 1; i <= 3; ++i) {
      roll_up.parts.push_back(&inventory_.objects[i]);
      bytes += *stores::GetBytes(*b_, inventory_.objects[i].name, 1 << 20, Soon());
    }
    catalog::Object made = catalog::ContainerOf(roll_up, roll_up.parts[0]->writer);
    made.stores = made.rolls = where;
    made.plain_sha256 = made.stored_sha256 = base::DigestToHex(base::Sha256(bytes));
    for (const std::string& name : where) {
      stores::FaultyStore& store = name == "a" ? *a_ : *b_;
      EXPECT_OK(store.Put(made.name, stores::BytesContent(bytes), Soon()));
      for (size_t i = 1; i <= 3; ++i) {
        catalog::Object& part = inventory_.objects[i];
        part.container = made.name;
        part.container_offset = made.parts[i - 1].offset;
        part.held[name] = {.name = made.name, .offset = part.container_offset};
        EXPECT_OK(store.Delete(part.name, Soon()));
      }
    }
    inventory_.objects.push_back(std::move(made));
  }
  const catalog::Object& container() const { return inventory_.objects.back(); }

  test_support::MemoryFiles files_;
  base::SeededRandom random_;
  vault::Identity identity_;
  std::shared_ptr<stores::FaultyStore> a_, b_;
  std::string golden_;
  snapshot::Bounds bounds_;
  snapshot::HashKv hash_;
  catalog::Inventory inventory_;
};

}  // namespace restore
