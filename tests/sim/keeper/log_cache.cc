// Each daemon reads all logs every few simulated seconds, and decoding the same chunks again would
// be a third of a run. The linker sends ledger::DecodeChunk and DecodeHead here (CMakeLists.txt),
// where each result is remembered under its whole input. Thread-safe.
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/sha256.h"
#include "ledger/log.h"

namespace keeper_sim {

using Signers = std::vector<vault::VerifyingKey>;

decltype(ledger::DecodeChunk) RealDecodeChunk __asm__("__real_" DECODE_CHUNK);
decltype(ledger::DecodeChunk) CachedDecodeChunk __asm__("__wrap_" DECODE_CHUNK);
decltype(ledger::DecodeHead) RealDecodeHead __asm__("__real_" DECODE_HEAD);
decltype(ledger::DecodeHead) CachedDecodeHead __asm__("__wrap_" DECODE_HEAD);

namespace {

// Null if `decode` fails. Each caller has its own table.
template <typename Value, typename Decode>
const Value* Decoded(const ledger::Place& place, std::string_view bytes,
                     const ledger::SeqRange& range, const Signers& trusted, Decode decode) {
  constexpr size_t kDecodedMax = 2'000;
  struct Entry {
    std::string bytes;
    ledger::Place place;
    ledger::SeqRange range;
    Signers trusted;
    Value value;
  };
  thread_local std::unordered_multimap<size_t, Entry> entries;
  // The signature is at the end.
  const size_t hash = std::hash<std::string_view>()(
      bytes.substr(bytes.size() - std::min<size_t>(bytes.size(), 64)));
  for (auto [one, end] = entries.equal_range(hash); one != end; ++one) {
    const Entry& e = one->second;
    if (e.bytes == bytes && e.range == range && e.trusted == trusted &&
        e.place.cluster == place.cluster && e.place.timeline == place.timeline &&
        e.place.writer == place.writer) {
      return &e.value;
    }
  }
  absl::StatusOr<Value> value = decode();
  if (!value.ok()) return nullptr;
  if (entries.size() >= kDecodedMax) entries.clear();
  return &entries
              .emplace(hash, Entry{std::string(bytes), place, range, trusted, *std::move(value)})
              ->second.value;
}

}  // namespace

absl::StatusOr<ledger::Chunk> CachedDecodeChunk(const ledger::Place& place, std::string_view bytes,
                                                const ledger::SeqRange& range,
                                                const ledger::KnownLines& known,
                                                const Signers& trusted) {
  // The known lines make no difference to a chunk that continues them.
  if (known.last() + 1 == range.first) {
    const ledger::Chunk* const chunk = Decoded<ledger::Chunk>(place, bytes, range, trusted, [&] {
      return RealDecodeChunk(place, bytes, range, {}, trusted);
    });
    base::Digest previous{};
    if (chunk != nullptr &&
        (range.first == 1 || (base::ParseDigest(chunk->records.front().previous, &previous) &&
                              known.Contains(known.last(), previous)))) {
      return *chunk;
    }
  }
  return RealDecodeChunk(place, bytes, range, known, trusted);
}

absl::StatusOr<ledger::Head> CachedDecodeHead(const ledger::Place& place, std::string_view bytes,
                                              const Signers& trusted) {
  const auto decode = [&] { return RealDecodeHead(place, bytes, trusted); };
  const ledger::Head* const head = Decoded<ledger::Head>(place, bytes, {}, trusted, decode);
  return head != nullptr ? *head : decode();
}

}  // namespace keeper_sim
