#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/status.h"
#include "text/format.h"
#include "undelete/execution.h"

namespace undelete {

// Call it between passes first.
const std::vector<Webhook>& Execution::Webhooks() {
  if (webhooks_.has_value()) return *webhooks_;
  webhooks_.emplace();
  for (const char* resource :
       {"mutatingwebhookconfigurations", "validatingwebhookconfigurations"}) {
    if (!has_admission_) break;
    kube::ObjectKey key{.group = "admissionregistration.k8s.io", .resource = resource};
    // Whoever may not list them still sees the refusals.
    for (const Json& configuration :
         cluster_.List({key, kAdmissionVersion}).value_or(std::vector<Json>())) {
      key.name = kube::TextAt(configuration, "metadata.name");
      for (Webhook& webhook : StrictWebhooks(key, configuration))
        webhooks_->push_back(std::move(webhook));
    }
  }
  return *webhooks_;
}

bool Execution::WillBeServed(const std::string& refusal) {
  return std::ranges::any_of(Webhooks(), [&](const Webhook& one) {
    return one.IsBlamedBy(refusal) && index_.contains(one.Service());
  });
}

bool Execution::NameWebhooksInTheWay() {
  static const Json no_labels;
  bool deadlocked = false;
  std::set<std::string> unasked;
  for (const Webhook& webhook : Webhooks()) {
    // One that has just been restored was not there when the others were.
    const auto own = index_.find(webhook.configuration);
    if (own != index_.end() && states_[own->second].fresh) continue;

    std::vector<const Step*> seen;
    for (size_t i = 0; i < states_.size(); ++i) {
      const Step& step = plan_.steps[i];
      const auto space = index_.find({.resource = "namespaces", .name = step.key.ns});
      const Json& labels = space == index_.end()
                               ? no_labels
                               : kube::At(plan_.steps[space->second].object, "metadata.labels");
      if (!states_[i].fresh && states_[i].failure.ok()) continue;
      // What a real run has created is past admission; the pods that it will have are not.
      const bool pending = options_.dry_run || !states_[i].failure.ok();
      if (!webhook.InterceptsPods(step, labels) &&
          !(pending &&
            webhook.Intercepts(step.key, kube::At(step.object, "metadata.labels"), labels))) {
        continue;
      }
      seen.push_back(&step);
      if (states_[i].unchecked) unasked.insert(kube::DisplayName(webhook.configuration));
    }
    // Whoever may not read its Service still sees the refusals.
    if (!seen.empty() && NameIfInTheWay(webhook, seen).value_or(false)) deadlocked = true;
  }
  if (const auto count = std::ranges::count(states_, true, &StepState::unchecked); count > 0) {
    Note(fmt::format("the API server cannot check {} before the real run{}",
                     text::Counted(static_cast<uint64_t>(count), "object"),
                     unasked.empty()
                         ? ""
                         : fmt::format(", which these must admit: {}", fmt::join(unasked, ", "))));
  }
  return deadlocked;
}

// `seen`: the missing objects that it is asked about.
absl::StatusOr<bool> Execution::NameIfInTheWay(const Webhook& webhook,
                                               const std::vector<const Step*>& seen) {
  const kube::ObjectKey key = webhook.Service();
  if (key.name.empty()) return false;
  ASSIGN_OR_RETURN(const Json endpoints, cluster_.Get({{"", "endpoints", key.ns, key.name}, "v1"}));
  for (const Json& subset : kube::ListAt(endpoints, "subsets")) {
    if (!kube::ListAt(subset, "addresses").empty()) return false;
  }
  ASSIGN_OR_RETURN(Json service, cluster_.Get({key, "v1"}));
  if (service.is_null() && index_.contains(key)) service = plan_.steps[index_.at(key)].object;

  const auto needed = std::ranges::find_if(
      seen, [&](const Step* step) { return IsNeededByServer(*step, key, service); });
  if (needed == seen.end() && !service.is_null()) return false;
  const std::string problem =
      needed == seen.end()
          ? fmt::format("its webhook {} must admit {}, but its server, {}, does not exist",
                        webhook.Name(), kube::DisplayName(seen.front()->key),
                        kube::DisplayName(key))
          : fmt::format("its webhook {} must admit {}, which its own server needs to start",
                        webhook.Name(), kube::DisplayName((*needed)->key));
  if (!kube::ListAt(webhook.settings, "matchConditions").empty()) {
    Warn(fmt::format("{}, unless its matchConditions exempt that: {}; if so, {}",
                     kube::DisplayName(webhook.configuration), problem, webhook.Advice()));
    return false;
  }
  AddItem({.key = webhook.configuration,
           .action = Action::kFail,
           .detail = fmt::format("is in the way: {}; {}", problem, webhook.Advice()),
           .error = absl::StatusCode::kFailedPrecondition});
  return needed != seen.end();
}

void Execution::ExplainWebhookFailures() {
  for (const Webhook& webhook : Webhooks()) {
    const auto blames = [&](const StepState& state) {
      return webhook.IsBlamedBy(base::Message(state.failure));
    };
    if (std::ranges::none_of(states_, blames)) continue;
    {
      const base::MutexLock lock(mutex_);
      if (items_.contains({webhook.configuration, Action::kFail})) continue;
    }
    Warn(
        fmt::format("the webhook {} of {} does not respond. If its server cannot start without "
                    "these objects, {}",
                    webhook.Name(), kube::DisplayName(webhook.configuration), webhook.Advice()));
  }
}

}  // namespace undelete
