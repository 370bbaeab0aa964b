// Everything that is printed goes through here: tables, JSON, YAML and messages.
#include <fmt/format.h>

#include <cstdio>

#include "base/progress.h"
#include "base/status.h"
#include "commands.h"
#include "text/escape.h"

namespace keeper {
namespace {

void PrintYaml(const nlohmann::json& value, int indent, std::string* out) {
  const std::string pad(static_cast<size_t>(indent), ' ');
  const auto is_block = [](const nlohmann::json& v) {
    return (v.is_object() || v.is_array()) && !v.empty();
  };
  const auto scalar = [](const nlohmann::json& v) {
    return v.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  };
  if (value.is_object()) {
    for (const auto& [key, member] : value.items()) {
      // JSON strings are YAML's double-quoted ones.
      *out += fmt::format("{}{}:", pad, scalar(key));
      if (is_block(member)) {
        *out += "\n";
        PrintYaml(member, indent + 2, out);
      } else {
        *out += fmt::format(" {}\n", scalar(member));
      }
    }
    return;
  }
  for (const nlohmann::json& element : value) {
    if (is_block(element)) {
      std::string block;
      PrintYaml(element, indent + 2, &block);
      block[static_cast<size_t>(indent)] = '-';
      *out += block;
    } else {
      *out += fmt::format("{}- {}\n", pad, scalar(element));
    }
  }
}

}  // namespace

int Print(const Session& session, const nlohmann::json& json,
          const std::function<std::string()>& table) {
  switch (session.output) {
    case Output::kTable:
      Emit(text::EscapeLines(table()));
      break;
    case Output::kJson:
      Emit(text::EscapeJson(json.dump(2, ' ', false, nlohmann::json::error_handler_t::replace)) +
           "\n");
      break;
    case Output::kYaml: {
      std::string out;
      PrintYaml(json, 0, &out);
      Emit(out.empty() ? "[]\n" : text::EscapeJson(out));
      break;
    }
  }
  return kOk;
}

int Fail(int code, std::string_view text) {
  const auto paused = base::PauseProgress();
  // The error follows the result that it refers to. main reports a failure to write.
  std::fflush(stdout);
  fmt::print(stderr, "engram-keeper: {}\n", text::EscapeLines(text));
  return code;
}

int Fail(const absl::Status& status) {
  if (status.ok()) return kOk;
  return Fail(ops::ExitOf(status), base::Message(status));
}

void Warn(std::string_view text) {
  const auto paused = base::PauseProgress();
  fmt::print(stderr, "warning: {}\n", text::EscapeLines(text));
}

void Inform(std::string_view message) {
  const auto paused = base::PauseProgress();
  fmt::print(stderr, "note: {}\n", text::EscapeLines(message));
}

void PrintMessage(const ops::Message& message) {
  message.level == ops::Message::Level::kWarning ? Warn(message.text) : Inform(message.text);
}

void Emit(std::string_view text) {
  const auto paused = base::PauseProgress();
  // main reports a failure to write.
  std::fwrite(text.data(), 1, text.size(), stdout);
}

}  // namespace keeper
