// From what a user asks for to a restore point.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "restore/restore.h"

namespace ops {

// What `latest` means if no digest proves the newest revisions.
enum class Unproven {
  kRefuse,
  kOffer,  // as kRefuse, in a command that has --unproven
  kUse,
  kLeaveOut,  // the newest point that needs no --unproven, with a warning; two histories are
              // refused
  kSkip,      // for a drill: the newest proven revision, and of two histories the one seen last
};

// Shows a person both points, in place of that refusal. Returns whether to use the unproven
// revisions too.
using AskUnproven = std::function<bool(const std::string& both_points)>;

// A restore point as it is typed.
struct PointRequest {
  std::string at = "latest";  // or REVISION[@DIGEST], or a time as text::ParseTime reads it
  std::string timeline;       // its name; empty: the current one, or the one current at that time
  std::string flag;           // where `at` was typed, such as "--to", for error messages
  Unproven unproven = Unproven::kRefuse;
  AskUnproven ask = {};
  // Takes the place of Context::command_for_point, in a command that has several points.
  std::function<std::string(const catalog::GoodPoint&)> command_for_point = {};
};

// What a person has decided beside the target.
struct Choice {
  uint64_t state = 0;  // the digest of a revision that two histories have
  Unproven unproven = Unproven::kRefuse;
  AskUnproven ask = {};
};
Choice ChoiceOf(const PointRequest& request);

// Both fail with kUsage. A time without a zone adds a note that says how it was read.
absl::StatusOr<catalog::Target> ParseTarget(const Context& context, const PointRequest& request);
absl::StatusOr<std::optional<catalog::Timeline>> ParseTimeline(const std::string& name);

// As ParseTarget, for --since and --until: a duration means so long ago.
absl::StatusOr<catalog::Target> ParseRangeEnd(const Context& context, const std::string& typed,
                                              const char* flag);
// Times are shown to the second, so a range that ends at a whole second includes all of it.
catalog::Time EndOfShownSecond(catalog::Time until);

// What a command that shows changes says of those after the last one that it can know.
std::string EndOfChangesText(int64_t revision, catalog::Time time);

// How the target is restored; the point refers to the inventory of `backups`. For a time, the
// segment that spans it is read if an identity is there. Warns if the point is suspect. Fails with
// kGap, with kDamaged if only damage is in the way, and with kUnproven where a person has to
// choose: between two histories, and for `latest` during an alarm or without a proof.
absl::StatusOr<catalog::RestorePoint> FindPoint(const Context& context, const Backups& backups,
                                                const catalog::Target& target,
                                                const std::optional<catalog::Timeline>& timeline,
                                                const Choice& choice = {});
// The same, with NoteErrorBar.
absl::StatusOr<catalog::RestorePoint> FindPoint(const Context& context, const Backups& backups,
                                                const PointRequest& request);

// How uncertain the revision of a time is. The note is added only if it is.
std::string ErrorBarText(int64_t possibly, bool shown_twice);
void NoteErrorBar(const Context& context, const catalog::RestorePoint& point);

// What a restore of the point fetches and replays.
restore::Plan PlanFor(const Context& context, const Backups& backups,
                      const catalog::RestorePoint& point);

// A shell command that restores the point into a new directory.
std::string RestoreCommandFor(const Context& context, const catalog::GoodPoint& point);
// The running command with that point, or else the above.
std::string CommandFor(const Context& context, const catalog::GoodPoint& point);

}  // namespace ops
