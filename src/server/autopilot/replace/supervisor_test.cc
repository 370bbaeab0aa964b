#include "replace/supervisor.h"

#include <string>
#include <utility>

#include "base/testing.h"
#include "member/db_check.h"

namespace replace {
namespace {

using member::Fault;

constexpr base::Duration kRepairPause = std::chrono::seconds(10);

bool RepairSucceeds() { return true; }
bool RepairFails() { return false; }

void CheckRules(const Ending& ending, const Policy& policy, const Attempts& attempts) {
  const Action action = Next(ending, policy, attempts);
  if (action == Action::kRefuse) return;
  EXPECT_TRUE(ending.fault.has_value()) << "it acts on an error that it does not understand";
  EXPECT_TRUE(action == Action::kRepairDb ? policy.repairs : policy.autopilot) << "it acts unasked";
  EXPECT_LT(attempts.restarts, kRestartsMax) << "it loops";
  if (action != Action::kReplace) {
    EXPECT_TRUE(ending.fault != Fault::kLostLog && ending.fault != Fault::kRemoved)
        << "it keeps its id without its log";
    EXPECT_FALSE(action == Action::kRepairDb && attempts.repaired) << "it loops";
    return;
  }
  EXPECT_TRUE(ending.fault != Fault::kWrongDb) << "it gives up what may be the only right db";
  const bool has_log = ending.fault == Fault::kDamagedDb || ending.fault == Fault::kUnusableDb;
  EXPECT_FALSE(has_log && policy.repairs && !attempts.repaired) << "it gives up a vote needlessly";
}

TEST(Supervisor, KeepsTheRulesForEveryInput) {
  for (int bits = 0; bits < 16 * (kRestartsMax + 1); ++bits) {
    SCOPED_TRACE(bits);
    const bool served = (bits & 1) != 0;
    const Policy policy{.repairs = (bits & 2) != 0, .autopilot = (bits & 4) != 0};
    const Attempts attempts{.repaired = (bits & 8) != 0, .restarts = bits / 16};
    CheckRules({.served = served}, policy, attempts);
    for (const Fault fault : member::kFaults) CheckRules({fault, served}, policy, attempts);
  }
}

TEST(Supervisor, DecidesAsTheManualSays) {
  // A letter for each fault: eXit, reOpen, take a Db, or get a new Id.
  const auto column = [](bool served, Policy policy, bool repaired) {
    std::string letters;
    for (const Fault fault : member::kFaults)
      letters += "XODI"[static_cast<int>(Next({fault, served}, policy, {.repaired = repaired}))];
    return letters;
  };
  const Policy both{.repairs = true, .autopilot = true};
  EXPECT_EQ(column(true, both, false), "OOOIIXOO");
  EXPECT_EQ(column(false, both, false), "DDDIIIOO");
  EXPECT_EQ(column(false, both, true), "IIXIIIOO");
  EXPECT_EQ(column(false, {.repairs = true}, false), "DDDDXXXX");
  EXPECT_EQ(column(false, {.repairs = true}, true), "XXXXXXXX");
  EXPECT_EQ(column(true, {.repairs = true}, false), "XXXXXXXX");
  EXPECT_EQ(column(false, {.autopilot = true}, false), "IIXIIIOO");
  EXPECT_EQ(column(true, {.autopilot = true}, false), "OOXIIXOO");
  EXPECT_EQ(Next({static_cast<Fault>(99)}, both, {}), Action::kRefuse);
}

TEST(Supervisor, NamesTheLossAndAwaitsOnlyARepairOfDamage) {
  for (const auto& [fault, cause] :
       {std::pair(Fault::kDamagedLog, Cause::kDamaged), std::pair(Fault::kLostLog, Cause::kLostLog),
        std::pair(Fault::kRemoved, Cause::kRemoved)}) {
    for (const bool repaired : {false, true}) {
      Supervisor supervisor({.repairs = true, .autopilot = true});
      EXPECT_EQ(supervisor.OnEnd({Fault::kDamagedDb, !repaired}, RepairSucceeds),
                repaired ? Action::kRepairDb : Action::kReopen);
      EXPECT_FALSE(supervisor.loss().has_value());
      EXPECT_EQ(supervisor.OnEnd({fault}, RepairFails), Action::kReplace);
      EXPECT_EQ(supervisor.loss(), cause);
      EXPECT_EQ(supervisor.awaits_repair(), repaired && cause == Cause::kDamaged);
    }
  }
}

TEST(Supervisor, ARefusalAllowsNoFurtherRepair) {
  Supervisor supervisor({.repairs = true});
  EXPECT_FALSE(supervisor.Refuses({Fault::kWrongDb}));
  EXPECT_EQ(supervisor.OnEnd({Fault::kWrongDb}, RepairFails), Action::kRefuse);
  EXPECT_TRUE(supervisor.Refuses({Fault::kWrongDb}));
  EXPECT_EQ(supervisor.OnEnd({Fault::kWrongDb}, RepairSucceeds), Action::kRefuse);
}

TEST(Supervisor, TriesRepairAndReplacementInTurnButEndsOtherLoops) {
  Supervisor supervisor({.repairs = true, .autopilot = true});
  int repairs = 0;
  const auto repair = [&repairs] {
    ++repairs;
    return false;
  };
  for (int i = 0; i < 2 * kRestartsMax; ++i) {
    ASSERT_EQ(supervisor.OnEnd({Fault::kDamagedDb}, repair), Action::kReplace);
    EXPECT_TRUE(supervisor.awaits_repair() && supervisor.loss() == Cause::kDamaged);
  }
  for (int i = 1; i < kRestartsMax; ++i)
    ASSERT_EQ(supervisor.OnEnd({Fault::kLostLog}, repair), Action::kReplace);
  EXPECT_FALSE(supervisor.awaits_repair());
  EXPECT_EQ(supervisor.OnEnd({Fault::kLostLog}, repair), Action::kRefuse);
  EXPECT_EQ(repairs, 2 * kRestartsMax);
}

TEST(Supervisor, PassesOnTheLossUntilAStartIsPrepared) {
  using Given = std::pair<std::optional<Cause>, std::optional<base::Duration>>;
  Supervisor supervisor({.repairs = true, .autopilot = true});
  const auto prepare = [&supervisor](const absl::StatusOr<StartKind>& result) {
    Given given;
    const auto step = [&](auto loss, auto patience) {
      given = {loss, patience};
      return result;
    };
    EXPECT_EQ(supervisor.Prepare(kRepairPause, step), result);
    return given;
  };
  ASSERT_EQ(supervisor.OnEnd({Fault::kDamagedDb}, RepairFails), Action::kReplace);
  EXPECT_EQ(prepare(absl::UnavailableError("no quorum")), Given(Cause::kDamaged, kRepairPause));
  EXPECT_EQ(prepare(StartKind::kJoin), Given(Cause::kDamaged, kRepairPause));
  EXPECT_EQ(prepare(StartKind::kRestart), Given());
  ASSERT_EQ(supervisor.OnEnd({Fault::kLostLog}, RepairFails), Action::kReplace);
  EXPECT_EQ(prepare(StartKind::kJoin), Given(Cause::kLostLog, std::nullopt));
}

TEST(Supervisor, TakesAFaultFromTheMarkAndNeverFromTheText) {
  const absl::Status error = absl::DataLossError("raft: " + std::string(member::kDamagedLogAdvice));
  EXPECT_FALSE(member::FaultOf(error).has_value());
  for (const Fault fault : member::kFaults)
    EXPECT_EQ(member::FaultOf(member::WithFault(fault, error)), fault);
}

}  // namespace
}  // namespace replace
