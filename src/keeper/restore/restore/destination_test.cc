#include "restore/destination.h"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/testing.h"
#include "support/memory_files.h"

namespace restore {
namespace {

using absl::StatusCode;
using base::StatusIs;
using testing::HasSubstr;
using Paths = std::vector<std::string>;

// Passes each call, such as "list /m", to `before`, whose error fails it.
class InterceptedDisk final : public base::Files {
 public:
  explicit InterceptedDisk(const Paths& paths = {}) {
    for (const std::string& path : paths) memory.Put(path, "old");
  }

  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override {
    RETURN_IF_ERROR(Call("open " + path));
    ASSIGN_OR_RETURN(auto file, memory.Open(path, options));
    return std::make_unique<Handle>(*this, std::move(file));
  }
  absl::StatusOr<base::FileInfo> Stat(const std::string& path) override {
    RETURN_IF_ERROR(Call("stat " + path));
    return memory.Stat(path);
  }
  absl::StatusOr<Paths> List(const std::string& dir) override {
    RETURN_IF_ERROR(Call("list " + dir));
    return memory.List(dir);
  }
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override {
    RETURN_IF_ERROR(Call("mkdir " + path));
    return memory.MakeDirectory(path, mode);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    RETURN_IF_ERROR(Call("rename to " + to));
    return memory.Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override {
    RETURN_IF_ERROR(Call("remove " + path));
    return memory.Remove(path);
  }
  absl::Status SyncDirectory(const std::string& dir) override {
    RETURN_IF_ERROR(Call("sync " + dir));
    return memory.SyncDirectory(dir);
  }
  absl::StatusOr<uint64_t> FreeBytes(const std::string& path) override {
    return memory.FreeBytes(path);
  }

  std::string Read(const std::string& path) const { return memory.Contents(path).value_or(""); }

  test_support::MemoryFiles memory;
  std::function<absl::Status(const std::string&)> before;

 private:
  class Handle final : public base::File {
   public:
    Handle(InterceptedDisk& disk, std::unique_ptr<base::File> file)
        : disk_(disk), file_(std::move(file)) {}
    const std::string& path() const override { return file_->path(); }
    absl::StatusOr<size_t> ReadAt(uint64_t offset, char* out, size_t n) const override {
      return file_->ReadAt(offset, out, n);
    }
    absl::Status WriteAt(uint64_t offset, std::string_view data) override {
      return file_->WriteAt(offset, data);
    }
    absl::Status Append(std::string_view data) override { return file_->Append(data); }
    absl::StatusOr<uint64_t> Size() const override { return file_->Size(); }
    absl::Status Truncate(uint64_t size) override { return file_->Truncate(size); }
    absl::Status Allocate(uint64_t size) override { return file_->Allocate(size); }
    absl::Status Sync() override { return file_->Sync(); }
    absl::StatusOr<std::unique_ptr<base::Mapping>> Map(uint64_t bytes) override {
      return file_->Map(bytes);
    }
    absl::StatusOr<bool> TryLock(base::LockKind kind) override {
      RETURN_IF_ERROR(disk_.Call("lock " + path()));
      // As on NFS, an exclusive lock needs a file that is open for writing.
      if (kind == base::LockKind::kFlockExclusive) RETURN_IF_ERROR(file_->Append(""));
      return file_->TryLock(kind);
    }
    absl::StatusOr<bool> IsInPlace() const override {
      RETURN_IF_ERROR(disk_.Call("find " + path()));
      return base::Exists(disk_.memory, path());
    }

   private:
    InterceptedDisk& disk_;
    const std::unique_ptr<base::File> file_;
  };

  absl::Status Call(const std::string& call) const {
    return before ? before(call) : absl::OkStatus();
  }
};

absl::Status WriteNew(base::Files& files, const std::string& path) {
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, base::DirName(path), 0700));
  return base::WriteFileAtomically(files, path, "new", 0600);
}

absl::Status BuildMemberIn(base::Files& files, const Destination& destination) {
  const std::string member = destination.built_data_dir() + "/member";
  const std::string wal = destination.built_wal_dir();
  RETURN_IF_ERROR(WriteNew(files, member + "/snap/db"));
  return WriteNew(files, (wal.empty() ? member + "/wal" : wal) + "/0.wal");
}

// The clean-up after Publish is not intercepted.
absl::Status RestoreMember(InterceptedDisk& disk, const Directories& to) {
  ASSIGN_OR_RETURN(const auto destination, Destination::Open(disk, to));
  RETURN_IF_ERROR(BuildMemberIn(disk.memory, *destination));
  absl::Status published = destination->Publish();
  disk.before = nullptr;
  return published;
}

TEST(CheckDirectories, SaysWhatIsInTheWay) {
  constexpr StatusCode kExists = StatusCode::kAlreadyExists;
  constexpr StatusCode kInvalid = StatusCode::kInvalidArgument;
  const std::string db = "/m/member/snap/db";
  const struct {
    Directories to;
    Paths files;
    StatusCode code = StatusCode::kOk;
    const char* text = "";
  } cases[] = {
      {{"/m", "/m-wal"}, {}},
      {{"/m"}, {"/m/lost+found/x", "/m/.restoring/db", "/m/before-s/x"}},
      {{"/m"}, {"/m"}, kExists, "not a directory"},
      {{"/m//"}, {db}, kExists, "/m exists already and holds member"},
      {{"/"}, {"/x"}, kExists, "holds x"},
      {{"/m", "/w/"}, {"/w/0.wal"}, kExists, "/w exists already and holds 0.wal"},
      {{"/m", "/m/a/wal"}, {"/m/a/wal/lost+found/x"}},
      {{"/m", "/m/a"}, {"/m/a/lost+found/x", "/m/b"}, kExists, "holds b"},
      {{"/m", "/m/./member/wal/"}, {}},
      {{"/m", "/m/member/log"}, {}, kInvalid, "overlaps"},
      {{"/w/m", "/w"}, {}, kInvalid, "overlaps"},
      {{"m", (std::filesystem::current_path() / "m").string()}, {}, kInvalid, "overlaps"},
      {{"/m", "", "before-t"}, {}},
      {{"/m", "", "before-t"}, {"/m/x"}, kExists, "holds x"},
      {{"/m", "", "before-t"}, {"/m/member/restored-t"}, kExists, "restored already"},
      {{"/m", "", "before-t"}, {"/m/member/restored-s"}},
      {{"/m", "", "before-t"}, {db, "/m/member/wal/0.wal"}},
      {{"/m", "", "before-t"}, {db}, kInvalid, "give --wal-dir"},
      {{"/m", "/w", "before-t"}, {db, "/w/0.wal", "/w/1.tmp", "/w/2.wal.broken"}},
      {{"/m", "/w", "before-t"}, {db, "/w/0.wal", "/w/x"}, kInvalid, "holds x, which is not"},
  };
  for (const auto& one : cases) {
    SCOPED_TRACE(&one - cases);
    InterceptedDisk disk(one.files);
    EXPECT_THAT(CheckDirectories(disk, one.to), StatusIs(one.code, HasSubstr(one.text)));
  }
}

TEST(CheckDirectories, FailsIfADirectoryCannotBeExamined) {
  InterceptedDisk disk({"/m/lost+found/x"});
  int calls = 0;
  disk.before = [&](const std::string&) {
    return ++calls > 1 ? absl::InternalError("disk error") : absl::OkStatus();
  };
  EXPECT_THAT(CheckDirectories(disk, {"/m"}), StatusIs(StatusCode::kInternal));
}

TEST(Destination, PublishesDurablyIntoNewDirectories) {
  InterceptedDisk disk;
  ASSERT_OK(RestoreMember(disk, {"/a/b/m/", "/c/w"}));
  EXPECT_EQ(disk.memory.AllPaths(),
            (Paths{"/", "/a", "/a/b", "/a/b/m", "/a/b/m/member", "/a/b/m/member/snap",
                   "/a/b/m/member/snap/db", "/c", "/c/w", "/c/w/0.wal"}));
  disk.memory.CrashAll(false);
  EXPECT_EQ(disk.Read("/a/b/m/member/snap/db"), "new");
  EXPECT_EQ(disk.Read("/c/w/0.wal"), "new");
}

TEST(Destination, MakesNoFolderForOldDataWhereThereIsNone) {
  InterceptedDisk disk({"/m/lost+found/x"});
  ASSERT_OK(RestoreMember(disk, {"/m", "/w", "before-t"}));
  EXPECT_EQ(*disk.List("/m"), (Paths{"lost+found", "member"}));
  EXPECT_EQ(*disk.List("/m/member"), (Paths{"restored-t", "snap"}));
  EXPECT_EQ(*disk.List("/w"), Paths{"0.wal"});
}

TEST(Destination, SyncsEachStepOfAReplacementBeforeTheNextAndOverwritesNothing) {
  InterceptedDisk disk(
      {"/m/member/snap/db", "/w/0.wal", "/w/before-t/0.wal", "/w/before-t/0.wal.again"});
  Paths steps;
  disk.before = [&](const std::string& call) {
    const bool is_step = call.starts_with("sync") || call.starts_with("rename");
    if (is_step && call.find(".restoring") == std::string::npos) steps.push_back(call);
    return absl::OkStatus();
  };
  ASSERT_OK(RestoreMember(disk, {"/m", "/w", "before-t"}));
  EXPECT_EQ(steps,
            (Paths{"sync /m", "rename to /m/before-t/member", "sync /m/before-t", "sync /m",
                   "sync /w", "rename to /w/before-t/0.wal.again.again", "sync /w/before-t",
                   "sync /w", "rename to /w/0.wal", "sync /w", "rename to /m/member", "sync /m"}));
}

TEST(Destination, LeavesAServerAloneThatStartedWhileTheMemberWasBuilt) {
  InterceptedDisk disk({"/m/member/snap/db", "/m/member/wal/0.wal"});
  const Directories to{"/m", "", "before-t"};
  ASSERT_OK_AND_ASSIGN(const auto destination, Destination::Open(disk, to));
  ASSERT_OK(BuildMemberIn(disk, *destination));
  ASSERT_OK_AND_ASSIGN(const auto db, disk.Open("/m/member/snap/db", {.write = true}));
  ASSERT_OK(db->TryLock(base::LockKind::kFlockExclusive));
  const auto refused = StatusIs(StatusCode::kAlreadyExists, HasSubstr("a server is running"));
  EXPECT_THAT(destination->Publish(), refused);
  EXPECT_THAT(Destination::Open(disk, to).status(), refused);
  EXPECT_EQ(disk.Read("/m/member/snap/db"), "old");
}

TEST(Destination, ClearsWhatKilledRestoresLeftOrFails) {
  InterceptedDisk disk({"/m/.restoring/db", "/m.restoring/lock", "/m.restoring/db"});
  disk.before = [](const std::string& call) {
    return call == "remove /m/.restoring/db" ? absl::InternalError("busy") : absl::OkStatus();
  };
  EXPECT_THAT(Destination::Open(disk, {"/m"}).status(), StatusIs(StatusCode::kInternal));
  disk.before = nullptr;
  ASSERT_OK_AND_ASSIGN(const auto destination, Destination::Open(disk, {"/m"}));
  EXPECT_EQ(disk.memory.AllPaths(), (Paths{"/", "/m", "/m/.restoring", "/m/.restoring/lock"}));
  EXPECT_EQ(destination->db_path(), "/m/.restoring/db");
}

TEST(Destination, KeepsAFolderBesideTheDataDirectoryThatNoRestoreLocked) {
  InterceptedDisk disk({"/m/lost+found/x", "/m.restoring/x"});
  ASSERT_OK(RestoreMember(disk, {"/m", "/m/member/wal"}));
  EXPECT_EQ(disk.Read("/m/member/wal/0.wal"), "new");
  EXPECT_EQ(disk.Read("/m.restoring/x"), "old");
}

TEST(Destination, ExcludesAnotherRestoreToEitherDirectory) {
  InterceptedDisk disk;
  ASSERT_OK_AND_ASSIGN(const auto first, Destination::Open(disk, {"/m", "/w"}));
  const auto refused = StatusIs(StatusCode::kAlreadyExists, HasSubstr("another restore"));
  EXPECT_THAT(RestoreMember(disk, {"/n", "/w"}), refused);
  ASSERT_OK(disk.MakeDirectory("/m", 0700));
  EXPECT_THAT(RestoreMember(disk, {"/m"}), refused);

  // A lock on a file that its last owner has just removed excludes nobody.
  disk.before = [&](const std::string& call) {
    return call.starts_with("lock") ? disk.memory.Remove("/n.restoring/lock") : absl::OkStatus();
  };
  EXPECT_THAT(RestoreMember(disk, {"/n"}), refused);
}

TEST(Destination, RemovesAllThatItMadeUnlessTheMemberArrives) {
  InterceptedDisk disk;
  ASSERT_OK(disk.MakeDirectory("/a", 0700));
  disk.before = [](const std::string& call) {
    return call == "rename to /a/b/m" ? absl::InternalError("disk error") : absl::OkStatus();
  };
  EXPECT_THAT(RestoreMember(disk, {"/a/b/m", "/c/w"}), StatusIs(StatusCode::kInternal));
  EXPECT_EQ(disk.memory.AllPaths(), (Paths{"/", "/a"}));
}

TEST(Destination, FailsWhereNotEvenTheRootCanBeRead) {
  InterceptedDisk disk;
  disk.before = [](const std::string&) { return absl::InternalError("disk error"); };
  EXPECT_THAT(RestoreMember(disk, {"/a/m"}), StatusIs(StatusCode::kInternal));
}

TEST(Destination, ReturnsEachDiskErrorAndTheNextAttemptSucceeds) {
  for (const bool replaces : {false, true}) {
    const Directories to{"/a/m", "/b/w", replaces ? "before-t" : ""};
    for (int at = 1;; ++at) {
      InterceptedDisk disk(replaces ? Paths{"/a/m/member/snap/db", "/b/w/0.wal"} : Paths{});
      int calls = 0;
      std::string failed;
      disk.before = [&](const std::string& call) {
        if (call.starts_with("stat") || ++calls != at) return absl::OkStatus();
        failed = call;
        return absl::InternalError("disk error");
      };
      const absl::Status status = RestoreMember(disk, to);
      SCOPED_TRACE(failed);
      EXPECT_EQ(status.code(), failed.empty() ? StatusCode::kOk : StatusCode::kInternal);
      if (disk.Read("/a/m/member/snap/db") != "new") {
        ASSERT_OK(RestoreMember(disk, to));
      }
      EXPECT_EQ(disk.Read("/b/w/0.wal"), "new");
      EXPECT_EQ(disk.Read("/a/m/before-t/member/snap/db"), replaces ? "old" : "");
      EXPECT_EQ(disk.Read("/b/w/before-t/0.wal"), replaces ? "old" : "");
      if (failed.empty()) break;
    }
  }
}

// Owners exist only on the real file system, and only root can give files to another user.
class DestinationOwnerTest : public testing::Test {
 protected:
  absl::Status RestoreTo(const Directories& to) {
    ASSIGN_OR_RETURN(const auto destination, Destination::Open(files_, to));
    RETURN_IF_ERROR(BuildMemberIn(files_, *destination));
    return destination->Publish();
  }
  uid_t OwnerOf(const char* name) const {
    struct stat info {};
    EXPECT_EQ(::stat((scratch_ / name).c_str(), &info), 0) << name;
    return info.st_uid;
  }

  base::Files& files_ = base::PosixFiles();
  const base::ScratchDirectory scratch_;
  const Owner owner_{::geteuid() == 0 ? 12345 : ::geteuid(), ::getegid()};
};

TEST_F(DestinationOwnerTest, TheOwnerGetsTheMemberItsDirectoriesAndNewParents) {
  for (const char* dir : {"m", "w"}) ASSERT_OK(files_.MakeDirectory(scratch_ / dir, 0700));
  ASSERT_OK(RestoreTo({scratch_ / "m", scratch_ / "w", "before-t", owner_}));
  ASSERT_OK(RestoreTo({scratch_ / "a/n", "", "", owner_}));
  for (const char* name : {"m", "m/member/snap/db", "m/member/restored-t", "w", "w/0.wal", "a",
                           "a/n", "a/n/member/wal/0.wal"}) {
    EXPECT_EQ(OwnerOf(name), owner_.uid) << name;
  }
  EXPECT_EQ(OwnerOf("."), ::geteuid());
}

TEST_F(DestinationOwnerTest, NothingIsPublishedUnlessBothTreesChangeTheirOwner) {
  ASSERT_OK_AND_ASSIGN(const auto destination,
                       Destination::Open(files_, {scratch_ / "m", scratch_ / "w", "", owner_}));
  for (const std::string& missing : {destination->built_data_dir(), destination->built_wal_dir()}) {
    EXPECT_THAT(destination->Publish().ToString(), HasSubstr("change the owner of " + missing));
    EXPECT_FALSE(base::Exists(files_, scratch_ / "m"));
    ASSERT_OK(files_.MakeDirectory(missing, 0700));
  }
}

TEST_F(DestinationOwnerTest, NothingIsPublishedIntoADirectoryThatCannotChangeItsOwner) {
  ASSERT_EQ(::chmod(scratch_.path().c_str(), 0777), 0);
  if (::geteuid() != 0 || ::seteuid(owner_.uid) != 0) GTEST_SKIP() << "needs root";
  const bool reachable = base::Exists(files_, scratch_.path());
  const absl::Status status = RestoreTo({scratch_.path(), "", "", owner_});
  ASSERT_EQ(::seteuid(0), 0);
  if (!reachable) GTEST_SKIP() << "TMPDIR is closed to other users";
  EXPECT_THAT(status.ToString(), HasSubstr("change the owner of " + scratch_.path() + ":"));
  EXPECT_EQ(*files_.List(scratch_.path()), Paths{});
}

}  // namespace
}  // namespace restore
