// Arbitrary bytes as a DNS response: a record that is accepted names one host, and cannot add
// members to the list that it becomes part of.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "net/srv.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto records = net::ParseSrvResponse({reinterpret_cast<const char*>(data), size});
  if (!records.ok()) return 0;
  for (const net::SrvRecord& record : *records) {
    CHECK(!record.target.empty());
    CHECK(record.target.find_first_of(",=/:@ ") == std::string::npos);
  }
  return 0;
}
