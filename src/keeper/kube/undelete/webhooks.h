// Which admission webhooks are in the way of an undelete. Internal to this folder; pure functions,
// thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "undelete/plan.h"

namespace undelete {

struct Webhook {
  kube::ObjectKey configuration;
  Json settings;  // its entry in `webhooks`

  std::string Name() const { return kube::TextAt(settings, "name"); }
  // Of its server; without a name if it is called by URL.
  kube::ObjectKey Service() const;
  // Whether it is asked about the creation of such an object, as far as its rules and selectors
  // say.
  bool Intercepts(const kube::ObjectKey& key, const Json& labels,
                  const Json& namespace_labels) const;
  // The same for the pods that the step's controller will make.
  bool InterceptsPods(const Step& step, const Json& namespace_labels) const;
  // Whether the refusal reports its silence. Names of webhooks are not unique.
  bool IsBlamedBy(std::string_view refusal) const;
  // How to get past it.
  std::string Advice() const;
};

// Those of a configuration that refuse a request when they do not respond.
std::vector<Webhook> StrictWebhooks(const kube::ObjectKey& key, const Json& configuration);

// Whether the server behind `service` cannot start without the step.
bool IsNeededByServer(const Step& step, const kube::ObjectKey& key, const Json& service);

// Whether the refusal will end by itself once a server or a controller has started.
bool IsPassingRefusal(std::string_view refusal);

}  // namespace undelete
