#include "engine/plan.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <sstream>

#include "text/escape.h"
#include "text/table.h"

namespace engine {
namespace {

struct CommandsOfAction {
  std::string operator()(const Script& script) const { return script.text; }
  std::string operator()(const Await& await) const {
    return "# Repeat until it succeeds:\n" + await.text;
  }
  std::string operator()(const Write& write) const {
    std::string lines;
    for (const auto& [path, file, replace] : write.puts) {
      lines += fmt::format("# {} {} (mode {:o})\n", replace ? "Write" : "If it is missing, create",
                           path, file.mode);
    }
    return lines;
  }
  std::string operator()(const Send& send) const {
    return fmt::format("# Copy {} of this machine to {} (mode {:o})", send.from, send.to,
                       send.mode);
  }
  std::string operator()(const Call& call) const { return call.by_hand; }
};

std::vector<std::string> CommandLinesOf(const Task& task) {
  std::istringstream all(std::visit(CommandsOfAction(), task.action));
  std::vector<std::string> lines;
  for (std::string line; std::getline(all, line);) lines.push_back(line);
  return lines;
}

std::string TasksText(const std::vector<Task>& tasks) {
  std::string out;
  const std::string* place = nullptr;
  for (const Task& task : tasks) {
    const std::vector<std::string> lines = CommandLinesOf(task);
    if (lines.empty()) continue;
    if (place == nullptr || *place != task.destination) {
      out += task.destination.empty() ? "    On this machine:\n"
                                      : "    On " + text::Escape(task.destination) + ", as root:\n";
    }
    place = &task.destination;
    for (const std::string& line : lines) out += "      " + line + "\n";
  }
  return out;
}

}  // namespace

std::string PlanText(const Plan& plan) {
  std::string out = text::Escape(plan.summary) + "\n";
  if (plan.found.size() > 1) out += "\n" + text::Table(plan.found);
  if (!plan.steps.empty()) out += "\n";
  for (size_t i = 0; i < plan.steps.size(); ++i)
    out += fmt::format("{:2}. {}\n", i + 1, text::Escape(plan.steps[i].title));
  return out;
}

std::string CommandsText(const std::vector<Step>& steps) {
  std::string out;
  for (size_t i = 0; i < steps.size(); ++i) {
    const Step& step = steps[i];
    out += fmt::format("\n{:2}. {}\n", i + 1, text::Escape(step.title));
    if (!step.question.empty()) out += "    " + step.question + "\n";
    out += TasksText(step.tasks);
    if (!step.undo.empty()) out += "    If that fails:\n" + TasksText(step.undo);
  }
  return out;
}

nlohmann::json PlanJson(const Plan& plan) {
  const auto tasks_json = [](const std::vector<Task>& tasks) {
    nlohmann::json out = nlohmann::json::array();
    for (const Task& task : tasks) {
      out.push_back(
          {{"member", task.name}, {"host", task.destination}, {"commands", CommandLinesOf(task)}});
    }
    return out;
  };
  nlohmann::json steps = nlohmann::json::array();
  for (const Step& step : plan.steps) {
    steps.push_back(
        {{"name", step.title}, {"tasks", tasks_json(step.tasks)}, {"undo", tasks_json(step.undo)}});
  }
  return {{"summary", plan.summary}, {"warnings", plan.warnings}, {"steps", std::move(steps)}};
}

}  // namespace engine
