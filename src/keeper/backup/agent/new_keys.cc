#include "agent/new_keys.h"

#include <algorithm>
#include <optional>
#include <string>

#include "mvcc/key_value.h"
#include "text/encryption_prefix.h"

namespace agent {

void NewKeys::OnRevision(const events::RevisionView& revision, ActiveTimeline& timeline) {
  for (const events::EventView& event : revision.events) {
    const mvcc::KeyValue kv = mvcc::DecodeKeyValue(event.key_value).value_or(mvcc::KeyValue());
    const std::string prefix = text::RecordedPrefixOf(kv.key, kv.value);
    const auto is_it = [&](const std::string& known) { return text::NameSameKey(known, prefix); };
    if (prefix.empty() || std::ranges::any_of(seen_, is_it)) continue;
    const std::optional<catalog::Object> snapshot = timeline.state().last_full;
    if (snapshot.has_value() && revision.revision <= snapshot->last_revision) continue;
    text::AddEncryptionPrefix(kv.key, kv.value, &seen_);
    const bool recorded =
        snapshot.has_value() && std::ranges::any_of(*snapshot->encryptions, is_it);
    if (!recorded && std::ranges::any_of(seen_, is_it))
      timeline.RequestSnapshot("values are encrypted with a new key");
  }
}

}  // namespace agent
