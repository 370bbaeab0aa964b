// A data directory on a simulated disk, written record by record, so that it can hold what no
// running member would write. Test code; one thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/testing.h"
#include "bolt/db.h"
#include "cluster/membership.h"
#include "member/fault.h"
#include "member/stored_log.h"
#include "mvcc/damage.h"
#include "support/memory_files.h"
#include "wal/segment_writer.h"

namespace member {

inline testing::AssertionResult FailsWith(const absl::Status& status, std::optional<Fault> fault,
                                          std::string_view text) {
  const bool says = base::Message(status).find(text) != std::string_view::npos;
  return testing::AssertionResult(!status.ok() && FaultOf(status) == fault && says) << status;
}

// Of member 1. It begins with an empty log and no db.
class DataDirTest : public testing::Test {
 protected:
  using Pairs = std::map<std::string, std::string>;
  using Buckets = std::map<std::string, Pairs>;  // "" is the list of buckets itself

  void SetUp() override {
    ASSERT_OK(base::MakeDirectoriesDurably(disk_, paths_.snap_dir, 0700));
    BeginSegment({});
    LogSnapshot({});
  }

  std::string SegmentPath(const wal::SegmentName& name) const {
    return base::JoinPath(paths_.wal_dir, wal::FormatSegmentName(name));
  }
  void BeginSegment(const wal::SegmentName& name) {
    disk_.Put(SegmentPath(name), "");
    ASSERT_OK_AND_ASSIGN(auto file, disk_.Open(SegmentPath(name), {.write = true}));
    const uint32_t crc = segment_.has_value() ? segment_->crc() : 0;
    segment_.emplace(std::move(file), 0, crc).AppendCrc();
    std::string metadata;
    wal::EncodeMetadata({.node_id = 1, .cluster_id = 0xc1}, &metadata);
    LogRecord(wal::RecordType::kMetadata, metadata);
  }
  void LogEntries(uint64_t first, uint64_t last, uint64_t term) {
    for (uint64_t index = first; index <= last; ++index) {
      const wal::EntryView entry{.term = term, .index = index, .data = "request"};
      std::string bytes(wal::kEntryHeadBytesMax, '\0');
      bytes.resize(wal::EncodeEntryHead(entry, bytes.data()));
      LogRecord(wal::RecordType::kEntry, bytes.append(entry.data));
    }
  }
  // With the state that commits it.
  void LogSnapshot(const wal::SnapshotRecord& snapshot) {
    std::string record;
    wal::EncodeSnapshot(snapshot, &record);
    LogRecord(wal::RecordType::kSnapshot, record);
    if (snapshot.index == 0) return;
    std::string state;
    wal::EncodeState({.term = snapshot.term, .commit = snapshot.index}, &state);
    LogRecord(wal::RecordType::kState, state);
  }

  static std::string BigEndian(uint64_t number) {
    std::string bytes(sizeof(number), '\0');
    base::StoreBe64(bytes.data(), number);
    return bytes;
  }
  static Buckets DbAt(uint64_t index, uint64_t term) {
    return {{"meta", {{"consistent_index", BigEndian(index)}, {"term", BigEndian(term)}}},
            {"members", {{"1", cluster::EncodeMember({.id = 1})}}}};
  }
  // Adds `buckets` to the db in one commit. etcd writes no checksums.
  void Commit(const Buckets& buckets, bool checksums = true) {
    bolt::Options write{.map_reserve_bytes = 0};
    if (checksums) write.checksums = mvcc::ChecksumsOfDb(paths_.db);
    ASSERT_OK_AND_ASSIGN(const auto db,
                         bolt::DB::Open(disk_, paths_.db, std::move(write), *options_.clock));
    ASSERT_OK_AND_ASSIGN(const auto tx, db->BeginWrite());
    for (const auto& [name, pairs] : buckets) {
      bolt::WriteBucket& bucket =
          name.empty() ? tx->root() : *tx->CreateBucketIfMissing(name).value();
      for (const auto& [key, value] : pairs) ASSERT_OK(bucket.Put(key, value));
    }
    ASSERT_OK(tx->Commit());
  }

  test_support::MemoryFiles disk_;
  MemberOptions options_{.data_dir = "/data", .files = &disk_, .clock = &base::SystemClock()};
  const DataPaths paths_ = PathsOf(options_);
  // Too long for a db whose creation was interrupted.
  const std::string garbage_ = std::string(20'000, 'x');

 private:
  void LogRecord(wal::RecordType type, std::string_view bytes) {
    segment_->Append(type, bytes);
    ASSERT_OK(segment_->Write());
    ASSERT_OK(segment_->Sync());
  }

  std::optional<wal::SegmentWriter> segment_;
};

}  // namespace member
