// Stores an archiver's segments as the roll-ups that a daemon would make of them, with their
// manifests and indexes. It spares each segment the spool, its own manifest, its log record and the
// state file, none of which outlasts the roll-up. The catalog finds the roll-ups by their
// manifests. One thread.
#pragma once

#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "base/sha256.h"
#include "base/status.h"
#include "capture/archiver.h"
#include "catalog/rollup.h"
#include "ledger/sidecars.h"
#include "repository/setup.h"

namespace keeper_bench {

class BulkArchive final : public capture::ArchiveSink {
 public:
  struct Options {
    std::string scratch_path;
    base::Duration span{0};  // of a roll-up
    ledger::Beginning beginning;
  };

  // `store` and `key` outlive it.
  BulkArchive(repository::Environment env, stores::Store& store, const vault::SigningKey& key,
              Options options)
      : env_(env), store_(store), key_(key), options_(std::move(options)) {}

  std::string NewPath(const std::string&) override { return options_.scratch_path; }
  absl::Status Segment(catalog::Object object, const std::string& path) override {
    if (!parts_.empty() && SpanOf(parts_.back()) != SpanOf(object)) RETURN_IF_ERROR(RollUp());
    ASSIGN_OR_RETURN(const std::string sealed, base::ReadFile(env_.files, path));
    object.container_offset = bytes_.size();
    bytes_ += sealed;
    parts_.push_back(std::move(object));
    return absl::OkStatus();
  }
  void Seen(const capture::WholeRevision&, uint64_t) override {}
  void KeysRead(const capture::States&, const capture::ArchivePosition&) override {}
  absl::Status Witness(const catalog::Witness&) override {
    return absl::InternalError("a segment left before the keys were read, and there is no log");
  }
  void Rights(uint64_t) override {}
  void Watched(const capture::ArchivePosition& position, base::Duration) override {
    position_ = position;
  }
  void Covered(base::Duration) override {}

  const capture::ArchivePosition& position() const { return position_; }

  // Of the segments since the last one. Requires that there are some.
  absl::Status RollUp() {
    catalog::RollUp roll_up{.level = 1};
    for (const catalog::Object& part : parts_) roll_up.parts.push_back(&part);
    catalog::Object container = catalog::ContainerOf(roll_up, parts_.front().writer);
    container.plain_sha256 = container.stored_sha256 = base::DigestToHex(base::Sha256(bytes_));
    container.has_manifest = true;

    const auto read = [&](uint64_t offset, uint64_t bytes) -> absl::StatusOr<std::string> {
      return bytes_.substr(offset, bytes);
    };
    ASSIGN_OR_RETURN(
        const ledger::Sidecars sidecars,
        ledger::DescribeRollUp(
            {.object = container, .timeline = options_.beginning, .at = env_.clock.Wall()},
            std::exchange(parts_, {}), read, key_));
    const stores::Deadline deadline = stores::Deadline::In(env_.clock, std::chrono::minutes(1));
    RETURN_IF_ERROR(store_.Put(container.name, stores::BytesContent(bytes_), deadline));
    bytes_.clear();
    return ledger::PutSidecars(store_, container.name, sidecars, deadline);
  }

 private:
  int64_t SpanOf(const catalog::Object& segment) const {
    return segment.last_seen.to / options_.span;
  }

  const repository::Environment env_;
  stores::Store& store_;
  const vault::SigningKey& key_;
  const Options options_;
  std::vector<catalog::Object> parts_;
  std::string bytes_;  // of the parts, in a row
  capture::ArchivePosition position_;
};

}  // namespace keeper_bench
