#include "catalog/risk.h"

#include <fmt/format.h>

namespace catalog {

std::string_view WordsOf(Remedy remedy) {
  switch (remedy) {
    case Remedy::kAccept:
      return "accept";
    case Remedy::kAcknowledge:
      return "verify --acknowledge";
    case Remedy::kBackup:
      return "backup";
    case Remedy::kCheck:
      return "check";
    case Remedy::kCopy:
      return "copy";
    case Remedy::kDrill:
      return "drill run";
    case Remedy::kRecover:
      return "recover";
    case Remedy::kRepair:
      return "repair";
    case Remedy::kTakeBundle:
      return "bundle take";
    case Remedy::kVerify:
      break;
  }
  return "verify --all";
}

std::string Risk::Text() const { return advice.empty() ? what : what + ": " + advice; }

std::string Risk::Sentence() const {
  std::string sentence = Text();
  std::string_view lead = advice.empty() ? ": run" : "";
  for (const Remedy remedy : remedies) {
    sentence += fmt::format("{} `engram-keeper {}`", lead, WordsOf(remedy));
    lead = ", then";
  }
  return sentence;
}

}  // namespace catalog
