#include "base/bulk_writer.h"

#include "base/testing.h"

namespace base {
namespace {

TEST(BulkWriter, WritesWholePiecesUntilItIsFlushed) {
  const ScratchDirectory scratch;
  std::string bytes;
  for (int i = 0; bytes.size() < 9 * BulkWriter::kPieceBytes + 1; ++i) bytes += std::to_string(i);
  for (const uint64_t sync_every_bytes : {uint64_t{0}, uint64_t{3} << 20}) {
    for (const size_t step : {size_t{100'003}, BulkWriter::kPieceBytes, bytes.size()}) {
      ASSERT_OK_AND_ASSIGN(
          const auto file,
          PosixFiles().Open(scratch / "file", {.write = true, .create = true, .truncate = true}));
      BulkWriter writer(*file, Durability::kDurable, sync_every_bytes);
      const uint64_t piece = sync_every_bytes > 0 ? sync_every_bytes : BulkWriter::kPieceBytes;
      for (size_t at = 0; at < bytes.size(); at += step) {
        ASSERT_OK(writer.Write(std::string_view(bytes).substr(at, step)));
        ASSERT_EQ(writer.written_bytes(), std::min(at + step, bytes.size()) / piece * piece);
        ASSERT_THAT(file->Size(), IsOkAndHolds(writer.written_bytes()));
      }
      ASSERT_OK(writer.Flush());
      EXPECT_TRUE(ReadFile(PosixFiles(), scratch / "file").value_or("") == bytes);
    }
  }
}

TEST(BulkWriter, ReportsAFailedWrite) {
  const ScratchDirectory scratch;
  ASSERT_OK(WriteFileAtomically(PosixFiles(), scratch / "file", "", 0600));
  ASSERT_OK_AND_ASSIGN(const auto read_only, PosixFiles().Open(scratch / "file", {}));
  BulkWriter writer(*read_only, Durability::kScratch);
  ASSERT_OK(writer.Write("held back"));
  EXPECT_FALSE(writer.Flush().ok());
  EXPECT_FALSE(writer.Write(std::string(BulkWriter::kPieceBytes, 'x')).ok());
  EXPECT_EQ(writer.written_bytes(), 0U);
}

}  // namespace
}  // namespace base
