// Preloaded into a program under test.
// A dead NFS mount: each stat of a path that begins with ENGRAM_HUNG_FOLDER blocks for as long as
// the file exists that ENGRAM_HUNG_WHILE names.
// A bad sector: each pread fails with EIO on the file that ENGRAM_UNREADABLE is a hard link to.
// With ENGRAM_STILL_CACHED, only direct reads do.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int stat(const char* restrict path, struct stat* restrict info) {
  const char* folder = getenv("ENGRAM_HUNG_FOLDER");
  const char* flag = getenv("ENGRAM_HUNG_WHILE");
  if (folder != NULL && flag != NULL && strncmp(path, folder, strlen(folder)) == 0) {
    while (access(flag, F_OK) == 0) usleep(20000);
  }
  return fstatat(AT_FDCWD, path, info, 0);
}

ssize_t pread(int fd, void* out, size_t bytes, off_t offset) {
  const char* path = getenv("ENGRAM_UNREADABLE");
  struct stat bad;
  struct stat file;
  if (path != NULL && lstat(path, &bad) == 0 && fstat(fd, &file) == 0 &&
      bad.st_dev == file.st_dev && bad.st_ino == file.st_ino &&
      (getenv("ENGRAM_STILL_CACHED") == NULL || (fcntl(fd, F_GETFL) & O_DIRECT) != 0)) {
    errno = EIO;
    return -1;
  }
  return syscall(SYS_pread64, fd, out, bytes, offset);
}
