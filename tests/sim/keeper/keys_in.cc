#include "keys_in.h"

#include "base/status.h"
#include "bolt/db.h"
#include "mvcc/key_value.h"
#include "snapshot/inspect.h"
#include "snapshot/records.h"

namespace keeper_sim {

absl::StatusOr<Keys> KeysIn(repository::Environment env, const std::string& path) {
  ASSIGN_OR_RETURN(const snapshot::OpenedDb opened,
                   snapshot::OpenChecked(env.files, env.clock, path, {}));
  Keys keys;
  RETURN_IF_ERROR(
      snapshot::ForEachRecord(*opened.tx, [&](const snapshot::KeyRecord& row) -> absl::Status {
        keys.erase(std::string(row.user_key));
        if (row.revision.tombstone || row.value.empty()) return absl::OkStatus();
        ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(row.value));
        keys[std::string(kv.key)] = {std::string(kv.value), kv.create_revision, kv.mod_revision,
                                     kv.version, kv.lease};
        return absl::OkStatus();
      }));
  return keys;
}

}  // namespace keeper_sim
