// Checksums and damaged pages in the terms of the store. Pure functions.
#pragma once

#include <string>

#include "bolt/damage.h"
#include "bolt/db.h"

namespace mvcc {

// Returns member/db-checksums for member/snap/db. etcd warns of unknown files beside the db.
std::string ChecksumFileOf(const std::string& db_path);
// Returns member/db-index for member/snap/db.
std::string IndexFileOf(const std::string& db_path);
// For opening a member's db file.
bolt::Checksums ChecksumsOfDb(const std::string& db_path);

// Returns the page's bucket, or its revisions and keys.
std::string DescribePage(const bolt::DamagedPage& page);
// The same for the server's log and errors: keys that may hold secrets are only counted.
std::string DescribePageForLog(const bolt::DamagedPage& page);

}  // namespace mvcc
