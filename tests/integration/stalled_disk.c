// Preloaded into a server under test: a sync of its log stands still for as long as the file exists
// that ENGRAM_STALL_FILE names, and says so by writing into that file. ENGRAM_STALL_PATH names
// a part of the path of another file to stall instead. With ENGRAM_STALL_MS, each sync stands
// still for that long.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int IsStalled(int fd) {
  char link[64];
  char path[PATH_MAX] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const char* part = getenv("ENGRAM_STALL_PATH");
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, part != NULL ? part : ".wal") != NULL;
}

int fdatasync(int fd) {
  const char* stall = getenv("ENGRAM_STALL_FILE");
  const int note = stall != NULL && IsStalled(fd) ? open(stall, O_WRONLY | O_CLOEXEC) : -1;
  if (note >= 0) {
    dprintf(note, "stalled\n");
    close(note);
    const char* ms = getenv("ENGRAM_STALL_MS");
    if (ms != NULL) usleep((useconds_t)atoi(ms) * 1000);
    while (ms == NULL && access(stall, F_OK) == 0) usleep(1000);
  }
  return (int)syscall(SYS_fdatasync, fd);
}
