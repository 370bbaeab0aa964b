// The operations in one process, on stores in memory. The backup is an imported snapshot.
#include <fmt/format.h>

#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "base/testing.h"
#include "capture/network.h"
#include "config/load.h"
#include "ops/copy.h"
#include "ops/decide.h"
#include "ops/drill.h"
#include "ops/first_start.h"
#include "ops/import.h"
#include "ops/keys.h"
#include "ops/list.h"
#include "ops/prune.h"
#include "ops/recover_by_hand.h"
#include "ops/restore.h"
#include "ops/rewrap.h"
#include "ops/source.h"
#include "ops/status.h"
#include "ops/verify.h"
#include "protocol/messages.h"
#include "stores/testing/memory_store.h"

namespace ops {
namespace {

using testing::Contains;
using testing::Field;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::SizeIs;

constexpr char kGoldenSnapshot[] = ENGRAM_SOURCE_DIR "/tests/data/bolt/etcd-3.7-snapshot.db";

class MemoryBackends final : public repository::Backends {
 public:
  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) override {
    const auto found = mounted.find(store.name);
    if (found == mounted.end()) return absl::UnavailableError("not mounted");
    return found->second;
  }
  capture::Network& network() override { return capture::RealNetwork(); }

  std::map<std::string, std::shared_ptr<stores::Store>> mounted;
};

class OpsTest : public testing::Test {
 protected:
  void SetUp() override {
    for (const char* name : {"a", "b"})
      backends_.mounted[name] = std::make_shared<stores::MemoryStore>(env_.clock);
    ASSERT_OK_AND_ASSIGN(keys_, EnsureKeys(env_, dir_ / "keys"));
    const std::string yaml = fmt::format(R"(
state_dir: {}
stores: [{{name: a, type: file, path: /in-memory/a}}, {{name: b, type: file, path: /in-memory/b}}]
encryption: {{recipients: [{}], identity_file: {}}}
signing_key_file: {}
clusters: [{{name: prod, endpoints: ["http://127.0.0.1:1"], policy: dev}}]
)",
                                         dir_ / "state", keys_.identity.public_key,
                                         keys_.identity.path, keys_.signing.path);
    ASSERT_OK_AND_ASSIGN(const auto loaded, config::Parse(yaml, "keeper.yaml"));
    config_ = loaded.config;
    config_.clusters.front().endpoints.clear();  // nothing is contacted
    AddImportsNamed("prod-imported", &config_);

    config::Config without_imports = config_;
    without_imports.clusters.pop_back();
    ASSERT_OK_AND_ASSIGN(
        const ImportResult result,
        Import({env_, without_imports, without_imports.clusters.front(), messages_},
               {.paths = {kGoldenSnapshot}}));
    ASSERT_THAT(result.failures, IsEmpty());
    ASSERT_THAT(result.imported, SizeIs(1));
    snapshot_ = result.imported.front().object;
  }

  Context Imports() { return {env_, config_, config_.clusters.back(), messages_}; }
  Context NeverBackedUp() { return {env_, config_, config_.clusters.front(), messages_}; }

  void RemoveSnapshotFrom(const std::string& store) {
    ASSERT_OK(backends_.mounted.at(store)->Delete(
        snapshot_.name, stores::Deadline::In(env_.clock, std::chrono::minutes(1))));
  }
  absl::StatusOr<RestoreResult> RestoreTo(const std::string& at) {
    return Restore(Imports(), {.point = {.at = at, .flag = "--to"},
                               .options = {.data_dir = dir_ / "restored"}});
  }
  auto Warned(const std::string& part) { return Contains(Field(&Message::text, HasSubstr(part))); }

  const base::ScratchDirectory dir_;
  base::SeededRandom random_{7};
  MemoryBackends backends_;
  const repository::Environment env_{base::PosixFiles(), base::SystemClock(), random_, &backends_};
  Messages messages_;
  FirstKeys keys_;
  config::Config config_;
  catalog::Object snapshot_;
};

TEST(ExitOf, KeepsWhatFailureWasGivenAndMapsOtherErrorsByCode) {
  for (const Exit exit : {kUsage, kUnreachable, kDamaged, kGap, kKey, kUnsafe, kUnproven}) {
    EXPECT_EQ(ExitOf(Failure(exit, "why")), exit);
    EXPECT_EQ(ExitOf(WithExit(exit, absl::DataLossError("why"))), exit);
    EXPECT_EQ(ExitOf(WithExit(exit, absl::OkStatus())), kOk);
  }
  EXPECT_EQ(ExitOf(absl::DeadlineExceededError("")), kUnreachable);
  EXPECT_EQ(ExitOf(absl::DataLossError("")), kDamaged);
  EXPECT_EQ(ExitOf(absl::PermissionDeniedError("")), kKey);
  EXPECT_EQ(ExitOf(absl::OutOfRangeError("")), kUsage);
  EXPECT_EQ(ExitOf(RestoreFailure(absl::AlreadyExistsError(""))), kUnsafe);
}

TEST_F(OpsTest, ListAndWindowsShowTheBackup) {
  ASSERT_OK_AND_ASSIGN(const ListResult listed, List(Imports(), {}));
  ASSERT_THAT(listed.objects, SizeIs(1));
  EXPECT_EQ(ToJson(listed)[0]["stores"], nlohmann::json::array({"a", "b"}));
  ASSERT_OK_AND_ASSIGN(const WindowsResult windows, Windows(Imports()));
  EXPECT_EQ(ToJson(windows)[0]["windows"][0]["last_revision"], snapshot_.last_revision);
  EXPECT_EQ(ExitOf(Describe(Imports(), "no-such-backup").status()), kUsage);
}

TEST_F(OpsTest, AClusterWithoutBackupsIsNotProtectedAndHasNothingToRestore) {
  ASSERT_OK_AND_ASSIGN(const StatusResult status, Status(NeverBackedUp()));
  EXPECT_EQ(ToJson(status)["protected"], false);
  EXPECT_FALSE(status.verdict.rpo.has_value());
  EXPECT_EQ(ExitOf(PlanByHand(NeverBackedUp(), {}).status()), kGap);
  EXPECT_EQ(ExitOf(Drill(NeverBackedUp(), {.point = {.at = "random"}}).status()), kGap);
}

TEST_F(OpsTest, OneStoreDownIsAWarningAndAllStoresDownAnError) {
  backends_.mounted.erase("a");
  EXPECT_OK(List(Imports(), {}).status());
  EXPECT_THAT(messages_.all(), Warned("store a: not mounted"));
  ASSERT_OK_AND_ASSIGN(const VerifyResult verified, Verify(Imports(), {}));
  EXPECT_EQ(ExitOf(verified.outcome), kUnreachable);
  EXPECT_EQ(ExitOf(Prune(Imports(), {.execute = true}).status()), kUnsafe);

  backends_.mounted.clear();
  EXPECT_EQ(ExitOf(Status(Imports()).status()), kUnreachable);
}

TEST_F(OpsTest, NoTrustedSignerIsAKeyErrorUnlessAnyIsTrusted) {
  config_.signing_key_file.clear();
  EXPECT_EQ(ExitOf(List(Imports(), {}).status()), kKey);
  Context trusting = Imports();
  trusting.trust_any_signer = true;
  ASSERT_OK_AND_ASSIGN(const ListResult listed, List(trusting, {}));
  EXPECT_THAT(listed.objects, SizeIs(1));
}

TEST_F(OpsTest, RestoreHasTheDocumentedExitStatuses) {
  EXPECT_EQ(ExitOf(RestoreTo("soon").status()), kUsage);
  EXPECT_EQ(ExitOf(RestoreTo(std::to_string(snapshot_.last_revision + 1)).status()), kGap);
  ASSERT_OK_AND_ASSIGN(const RestoreResult restored, RestoreTo("latest"));
  EXPECT_EQ(ToJson(restored)["revision"], snapshot_.last_revision);
  EXPECT_FALSE(restored.loss.exact);
  EXPECT_TRUE(base::Exists(env_.files, dir_ / "restored/member/snap/db"));
  EXPECT_EQ(ExitOf(RestoreTo("latest").status()), kUnsafe);
}

TEST_F(OpsTest, VerifyFindsAMissingCopyAndCopyRepairsIt) {
  RemoveSnapshotFrom("b");
  ASSERT_OK_AND_ASSIGN(const VerifyResult damaged, Verify(Imports(), {.percent = 100}));
  EXPECT_EQ(ExitOf(damaged.outcome), kDamaged);
  EXPECT_THAT(damaged.bad, Contains(Field(&repository::BadCopy::store, "b")));

  ASSERT_OK_AND_ASSIGN(const CopyResult copied, Copy(Imports(), {}));
  EXPECT_OK(copied.outcome);
  EXPECT_EQ(copied.repaired, 1u);
  ASSERT_OK_AND_ASSIGN(const VerifyResult repaired,
                       Verify(Imports(), {.percent = 100, .deep = true}));
  EXPECT_OK(repaired.outcome);
}

TEST_F(OpsTest, RestoreWithoutAnIntactCopyIsDamage) {
  RemoveSnapshotFrom("a");
  RemoveSnapshotFrom("b");
  EXPECT_EQ(ExitOf(RestoreTo("latest").status()), kDamaged);
  EXPECT_FALSE(base::Exists(env_.files, dir_ / "restored/member"));
}

TEST_F(OpsTest, DecisionsAreSeenByTheNextOperation) {
  const std::string revision = std::to_string(snapshot_.last_revision);
  ASSERT_OK(Keep(Imports(), {.object = revision}).status());
  ASSERT_OK(Annotate(Imports(), {.object = revision, .note = "before the upgrade"}).status());
  ASSERT_OK_AND_ASSIGN(const catalog::Object pinned, Describe(Imports(), revision));
  EXPECT_TRUE(pinned.pinned);
  EXPECT_EQ(ToJson(pinned)["note"], "before the upgrade");

  ASSERT_OK(Keep(Imports(), {.object = revision, .release = true}).status());
  ASSERT_OK_AND_ASSIGN(const catalog::Object released, Describe(Imports(), revision));
  EXPECT_FALSE(released.pinned);
}

TEST_F(OpsTest, RewrapOnlyPlansUntilItIsToldToExecute) {
  const std::string fresh = keys_.identity.path + "-fresh";
  ASSERT_OK_AND_ASSIGN(const std::string recipient, GenerateIdentity(Imports().env, fresh));
  config_.encryption = {.recipients = {recipient}, .identity_file = fresh};
  EXPECT_EQ(ExitOf(Rewrap(Imports(), {.execute = true})->outcome), kKey);

  config_.encryption.more_identity_files = {keys_.identity.path};
  ASSERT_OK_AND_ASSIGN(const RewrapResult planned, Rewrap(Imports(), {}));
  EXPECT_THAT(planned.objects, SizeIs(1));
  config_.encryption.more_identity_files.clear();
  EXPECT_EQ(ExitOf(RestoreTo("latest").status()), kKey);

  config_.encryption.more_identity_files = {keys_.identity.path};
  ASSERT_OK_AND_ASSIGN(const RewrapResult executed, Rewrap(Imports(), {.execute = true}));
  EXPECT_OK(executed.outcome);
  config_.encryption.more_identity_files.clear();
  EXPECT_THAT(Rewrap(Imports(), {})->objects, SizeIs(0));
  EXPECT_OK(RestoreTo("latest").status());
}

TEST_F(OpsTest, DaemonResponsesSurviveTheSocket) {
  agent::BackupResult sent{.object = snapshot_, .yielded = true};
  sent.member.member_id = ~uint64_t{0};
  ASSERT_OK_AND_ASSIGN(const agent::BackupResult received,
                       protocol::DecodeSnapshotResponse(protocol::EncodeResponse(sent)));
  EXPECT_EQ(received.object.name, snapshot_.name);
  EXPECT_EQ(received.member.member_id, sent.member.member_id);
  EXPECT_TRUE(received.yielded);

  const absl::Status error = absl::UnavailableError("no member responds");
  EXPECT_EQ(
      protocol::DecodeBundleResponse(protocol::EncodeResponse(error, ops::ExitOf(error))).status(),
      error);
  for (const char* body : {"", "[]", "{}", R"({"code":0,"name":5})", R"({"code":99})"}) {
    EXPECT_FALSE(protocol::DecodeSnapshotResponse(body).ok()) << body;
  }
}

}  // namespace
}  // namespace ops
