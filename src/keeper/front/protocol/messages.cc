#include "protocol/messages.h"

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "base/status.h"
#include "ledger/log.h"
#include "ledger/record.h"

namespace protocol {
namespace {

std::string ResponseText(const nlohmann::json& response) {
  return response.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

nlohmann::json SpooledObjectJson(const catalog::Object& object) {
  return {{"code", 0}, {"name", object.name}, {"stored", ledger::EncodeObject(object)}};
}

nlohmann::json TroublesJson(const std::vector<bundle::Trouble>& troubles) {
  nlohmann::json out = nlohmann::json::array();
  for (const bundle::Trouble& t : troubles) out.push_back({{"path", t.path}, {"what", t.what}});
  return out;
}

// A field that is missing or has another type reads as its default: the daemon may be of another
// release.
class ResponseFields {
 public:
  explicit ResponseFields(const nlohmann::json& value) : value_(value) {}

  bool Has(const char* name) const { return Find(name) != nullptr; }
  template <typename Integer>
  Integer Number(const char* name) const {
    const nlohmann::json* at = Find(name);
    return at != nullptr && at->is_number_integer() ? at->get<Integer>() : 0;
  }
  std::string Text(const char* name) const {
    const nlohmann::json* at = Find(name);
    return at != nullptr && at->is_string() ? at->get<std::string>() : "";
  }
  std::vector<ResponseFields> Elements(const char* name) const {
    std::vector<ResponseFields> elements;
    const nlohmann::json* at = Find(name);
    if (at == nullptr || !at->is_array()) return elements;
    elements.reserve(at->size());
    for (const nlohmann::json& one : *at) elements.emplace_back(one);
    return elements;
  }

 private:
  const nlohmann::json* Find(const char* name) const {
    if (!value_.is_object()) return nullptr;
    const auto at = value_.find(name);
    return at == value_.end() ? nullptr : &*at;
  }

  const nlohmann::json& value_;
};

absl::StatusOr<catalog::Object> SpooledObjectOf(const ResponseFields& response) {
  if (const auto code = response.Number<int64_t>("code"); code != 0) {
    const bool known = code > 0 && code <= static_cast<int64_t>(absl::StatusCode::kUnauthenticated);
    return absl::Status(known ? static_cast<absl::StatusCode>(code) : absl::StatusCode::kUnknown,
                        response.Text("message"));
  }
  const auto place = ledger::Place::OfName(response.Text("name"));
  if (!place.has_value()) {
    return absl::DataLossError(
        "the daemon's response cannot be read: restart the daemon with this release");
  }
  return ledger::DecodeObject(response.Text("stored"), place->Folder());
}

std::vector<bundle::Trouble> TroublesOf(const ResponseFields& response, const char* name) {
  std::vector<bundle::Trouble> troubles;
  for (const ResponseFields& one : response.Elements(name)) {
    troubles.push_back({.path = one.Text("path"), .what = one.Text("what")});
  }
  return troubles;
}

}  // namespace

std::string EncodeResponse(const agent::BackupResult& result) {
  nlohmann::json out = SpooledObjectJson(result.object);
  out["endpoint"] = result.member.endpoint;
  out["member"] = result.member.member_id;
  out["leader"] = result.member.leader;
  out["nanoseconds"] = result.received_in.count();
  out["yielded"] = result.yielded ? 1 : 0;
  for (const std::string& line : result.passed_over) out["passed_over"].push_back({{"what", line}});
  return ResponseText(out);
}

std::string EncodeResponse(const agent::BundleResult& result) {
  nlohmann::json out = SpooledObjectJson(result.object);
  out["entries"] = result.taken.entries;
  out["bytes"] = result.taken.bytes;
  out["refused"] = TroublesJson(result.taken.refused);
  out["changed"] = TroublesJson(result.taken.changed);
  out["certificates"] = result.report.certificates;
  if (result.report.first_expiry_days.has_value())
    out["first_expiry_days"] = *result.report.first_expiry_days;
  out["findings"] = nlohmann::json::array();
  for (const bundle::Finding& f : result.report.findings) {
    out["findings"].push_back(
        {{"level", static_cast<int>(f.level)}, {"subject", f.subject}, {"text", f.text}});
  }
  return ResponseText(out);
}

std::string EncodeResponse(const absl::Status& error, int exit_status) {
  return ResponseText({{"code", static_cast<int>(error.code())},
                       {"exit_status", exit_status},
                       {"message", std::string(base::Message(error))}});
}

absl::StatusOr<agent::BackupResult> DecodeSnapshotResponse(std::string_view body) {
  const nlohmann::json parsed = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  const ResponseFields response(parsed);
  agent::BackupResult result{.received_in = base::Duration(response.Number<int64_t>("nanoseconds")),
                             .yielded = response.Number<int64_t>("yielded") != 0};
  ASSIGN_OR_RETURN(result.object, SpooledObjectOf(response));
  result.member.endpoint = response.Text("endpoint");
  result.member.member_id = response.Number<uint64_t>("member");
  for (const ResponseFields& one : response.Elements("passed_over")) {
    result.passed_over.push_back(one.Text("what"));
  }
  result.member.leader = response.Number<uint64_t>("leader");
  return result;
}

absl::StatusOr<agent::BundleResult> DecodeBundleResponse(std::string_view body) {
  const nlohmann::json parsed = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  const ResponseFields response(parsed);
  agent::BundleResult result{.taken = {.entries = response.Number<uint64_t>("entries"),
                                       .bytes = response.Number<uint64_t>("bytes"),
                                       .refused = TroublesOf(response, "refused"),
                                       .changed = TroublesOf(response, "changed")}};
  ASSIGN_OR_RETURN(result.object, SpooledObjectOf(response));
  result.report.certificates = response.Number<uint64_t>("certificates");
  if (response.Has("first_expiry_days"))
    result.report.first_expiry_days = response.Number<int64_t>("first_expiry_days");
  for (const ResponseFields& one : response.Elements("findings")) {
    // A level that this release does not know must not pass.
    const uint64_t level = std::min(one.Number<uint64_t>("level"),
                                    static_cast<uint64_t>(bundle::Finding::Level::kFailed));
    result.report.findings.push_back({.level = static_cast<bundle::Finding::Level>(level),
                                      .subject = one.Text("subject"),
                                      .text = one.Text("text")});
  }
  return result;
}

}  // namespace protocol
