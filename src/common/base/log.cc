#include "base/log.h"

#include <atomic>
#include <cctype>
#include <cstdlib>
#include <ctime>
#include <mutex>
#include <unordered_map>

#include "base/check.h"
#include "base/log_output.h"
#include "base/log_queue.h"
#include "base/standard_streams.h"
#include "base/status.h"
#include "base/utf8.h"

namespace base {
namespace {

// One message text may fill a log; etcd's sampling keeps the first 100 in a second and then each
// 100th.
constexpr uint64_t kSampleFirst = 100;
constexpr uint64_t kSampleEach = 100;

std::string_view LevelName(LogLevel level) {
  static constexpr std::string_view kNames[] = {"debug", "info", "warn", "error", "panic", "fatal"};
  return kNames[static_cast<size_t>(level)];
}

std::string Timestamp(bool seconds_only) {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  tm utc{};
  ::gmtime_r(&now.tv_sec, &utc);
  char date[32];
  std::strftime(date, sizeof date, "%Y-%m-%dT%H:%M:%S", &utc);
  if (seconds_only) return fmt::format("{}Z", date);
  return fmt::format("{}.{:06}Z", date, now.tv_nsec / 1000);
}

struct LineFormat {
  bool console = false;
  bool seconds_only = false;
};

// The process's logger. Never destroyed, so that threads may log while the process ends.
struct State {
  std::atomic<LogLevel> level = LogLevel::kInfo;
  std::mutex mutex;  // guards the rest
  LineFormat format;
  std::vector<std::unique_ptr<LogOutput>> outputs;
  std::vector<LogQueue*> queues;                   // the outputs again, after QueueLogOutputs
  std::unordered_map<std::string, uint64_t> seen;  // messages of the second `seen_second`
  time_t seen_second = 0;
  LogOutput* diverted = nullptr;
  LogLevel undiverted_level = LogLevel::kInfo;
};

State& GetState() {
  static State* const state = [] {
    auto* s = new State;
    s->outputs.push_back(*OpenLogOutput("stderr", {}));
    return s;
  }();
  return *state;
}

bool Sampled(State* state, std::string_view message) {
  const time_t second = std::time(nullptr);
  if (second != state->seen_second) {
    state->seen.clear();
    state->seen_second = second;
  }
  const uint64_t count = ++state->seen[std::string(message)];
  return count <= kSampleFirst || (count - kSampleFirst) % kSampleEach == 0;
}

// The console form has a blank after each colon and comma between members.
std::string ConsoleJson(std::string_view json) {
  std::string out;
  bool in_string = false;
  for (size_t i = 0; i < json.size(); ++i) {
    const char c = json[i];
    out.push_back(c);
    if (c == '"' && (i == 0 || json[i - 1] != '\\')) in_string = !in_string;
    if (!in_string && c == ',') out.push_back(' ');
  }
  return out;
}

template <typename Fields>
std::string Render(LineFormat format, LogLevel level, std::string_view logger,
                   std::string_view caller, std::string_view message, const Fields& fields) {
  const std::string ts = Timestamp(format.seconds_only);
  std::string line;
  if (format.console) {
    line = fmt::format("{}\t{}\t", ts, LevelName(level));
    if (!logger.empty()) line.append(logger).append("\t");
    line.append(caller).append("\t").append(message);
    if (fields.size() > 0) {
      line.append("\t{");
      std::string_view separator;
      for (const LogField& field : fields) {
        line.append(separator)
            .append(JsonString(field.key))
            .append(": ")
            .append(ConsoleJson(field.json));
        separator = ", ";
      }
      line.push_back('}');
    }
  } else {
    line = fmt::format(R"({{"level":"{}","ts":"{}")", LevelName(level), ts);
    if (!logger.empty()) line.append(R"(,"logger":)").append(JsonString(logger));
    line.append(R"(,"caller":)")
        .append(JsonString(caller))
        .append(R"(,"msg":)")
        .append(JsonString(message));
    for (const LogField& field : fields) {
      line.append(",").append(JsonString(field.key)).append(":").append(field.json);
    }
    line.push_back('}');
  }
  line.push_back('\n');
  return line;
}

template <typename Fields>
void LogTo(LogLevel level, std::string_view logger, std::string_view caller,
           std::string_view message, const Fields& fields) {
  if (!LogEnabled(level)) return;
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  if (state.diverted != nullptr) {
    state.diverted->Write(Render({}, level, logger, caller, message, fields), level);
    if (level != LogLevel::kFatal) return;
  }
  const bool is_audit_record = logger == "audit" && level == LogLevel::kInfo;
  if (!is_audit_record && !Sampled(&state, message)) return;
  const std::string line = Render(state.format, level, logger, caller, message, fields);
  for (const auto& output : state.outputs) output->Write(line, level);
  if (level != LogLevel::kFatal || state.queues.empty()) return;

  // The lock keeps later lines from pushing this one out. The reason to exit may also be the reason
  // why a log file refuses it: a full disk.
  bool written = false;
  for (LogQueue* queue : state.queues) written = queue->Flush() || written;
  if (!written) WriteLastWords(line);
}

}  // namespace

bool ParseLogLevel(std::string_view name, LogLevel* level) {
  std::string text(name.empty() ? "info" : name);
  for (char& c : text) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  if (text == "warning") text = "warn";
  for (uint8_t i = 0; i <= static_cast<uint8_t>(LogLevel::kFatal); ++i) {
    if (LevelName(static_cast<LogLevel>(i)) == text) {
      *level = static_cast<LogLevel>(i);
      return true;
    }
  }
  return false;
}

std::string JsonString(std::string_view text) {
  std::string out = "\"";
  for (size_t i = 0; i < text.size();) {
    const auto c = static_cast<unsigned char>(text[i]);
    if (c >= 0x80) {
      const size_t n = Utf8Length(text.substr(i));
      if (n == 0) {
        out.append("\\ufffd");
        ++i;
      } else {
        out.append(text.substr(i, n));
        i += n;
      }
      continue;
    }
    switch (c) {
      case '"':
        out.append("\\\"");
        break;
      case '\\':
        out.append("\\\\");
        break;
      case '\n':
        out.append("\\n");
        break;
      case '\r':
        out.append("\\r");
        break;
      case '\t':
        out.append("\\t");
        break;
      default:
        if (c < 0x20 || c == 0x7f) {
          out.append(fmt::format("\\u{:04x}", c));
        } else {
          out.push_back(static_cast<char>(c));
        }
    }
    ++i;
  }
  out.push_back('"');
  return out;
}

std::string DurationText(Duration d) {
  const int64_t ns = d.count();
  if (ns == 0) return "0s";
  const std::string sign = ns < 0 ? "-" : "";
  const uint64_t u = ns < 0 ? 0 - static_cast<uint64_t>(ns) : static_cast<uint64_t>(ns);
  // Whole and fraction of `u` in a unit of `unit` nanoseconds, without trailing zeros.
  const auto in_unit = [](uint64_t value, uint64_t unit) {
    std::string text = std::to_string(value / unit);
    if (value % unit != 0) {
      std::string fraction = std::to_string(unit + value % unit).substr(1);
      while (fraction.back() == '0') fraction.pop_back();
      text += "." + fraction;
    }
    return text;
  };
  if (u < 1000) return fmt::format("{}{}ns", sign, u);
  if (u < 1000000) return fmt::format("{}{}µs", sign, in_unit(u, 1000));
  if (u < 1000000000) return fmt::format("{}{}ms", sign, in_unit(u, 1000000));
  const uint64_t minutes = u / 60000000000ULL;
  std::string text = sign;
  if (minutes >= 60) text += fmt::format("{}h", minutes / 60);
  if (minutes > 0) text += fmt::format("{}m", minutes % 60);
  return text + in_unit(u % 60000000000ULL, 1000000000) + "s";
}

LogField::LogField(std::string_view k, const std::vector<std::string>& v) : key(k), json("[") {
  for (size_t i = 0; i < v.size(); ++i) {
    if (i > 0) json.push_back(',');
    json.append(JsonString(v[i]));
  }
  json.push_back(']');
}

LogField::LogField(std::string_view k, const absl::Status& v)
    : key(k), json(JsonString(Message(v))) {}

LogField LogField::Json(std::string_view k, std::string json) {
  LogField field;
  field.key = k;
  field.json = std::move(json);
  return field;
}

absl::Status ConfigureLog(const LogConfig& config) {
  std::vector<std::unique_ptr<LogOutput>> outputs;
  for (const std::string& name : config.outputs) {
    ASSIGN_OR_RETURN(outputs.emplace_back(), OpenLogOutput(name, config));
  }
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  state.level = config.level;
  CHECK(state.queues.empty());
  state.format = {.console = config.console, .seconds_only = config.seconds_only};
  state.outputs = std::move(outputs);
  return absl::OkStatus();
}

void DivertLog(LogOutput* output) {
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  state.diverted = output;
  state.undiverted_level =
      state.level.exchange(output != nullptr ? LogLevel::kInfo : state.undiverted_level);
}

void QueueLogOutputs() {
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  CHECK(state.queues.empty());
  const auto notice = [format = state.format](uint64_t lines) {
    return Render(format, LogLevel::kWarn, "", CallerText(ShortPath(__FILE__), __LINE__),
                  "log lines were lost because this output did not take them",
                  std::vector<LogField>{{"lines", lines}});
  };
  for (std::unique_ptr<LogOutput>& output : state.outputs) {
    auto queue = std::make_unique<LogQueue>(std::move(output), notice);
    state.queues.push_back(queue.get());
    output = std::move(queue);
  }
  std::atexit(FlushLog);
}

void FlushLog() {
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  for (LogQueue* queue : state.queues) queue->Flush();
}

uint64_t LostLogLines() {
  State& state = GetState();
  const std::lock_guard lock(state.mutex);
  uint64_t lines = 0;
  for (const LogQueue* queue : state.queues) lines += queue->lost_lines();
  return lines;
}

bool LogEnabled(LogLevel level) {
  return level >= GetState().level.load(std::memory_order_relaxed);
}

void SetLogLevel(LogLevel level) { GetState().level = level; }

void Log(LogLevel level, std::string_view logger, std::string_view caller, std::string_view message,
         std::initializer_list<LogField> fields) {
  LogTo(level, logger, caller, message, fields);
}

void Log(LogLevel level, std::string_view logger, std::string_view caller, std::string_view message,
         const std::vector<LogField>& fields) {
  LogTo(level, logger, caller, message, fields);
}

std::string CallerText(std::string_view path, int line) { return fmt::format("{}:{}", path, line); }

}  // namespace base
