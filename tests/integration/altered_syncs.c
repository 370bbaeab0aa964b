// Preloaded into a program under test: alters its syncs as the file says that ENGRAM_SYNC_FILE names.
// tests/harness/disks.py writes that file, also while the program runs.
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static struct {
  _Atomic int64_t delay_ms;
  _Atomic int64_t skip;       // not 0: nothing is synced
  _Atomic int64_t countdown;  // the process stops before the sync that brings this to 0
}* control;

__attribute__((constructor)) static void MapControl(void) {
  const char* path = getenv("ENGRAM_SYNC_FILE");
  const int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
  control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (control == MAP_FAILED) abort();
  close(fd);
}

static int Sync(long call, int fd) {
  if (control->countdown > 0 && --control->countdown == 0) raise(SIGSTOP);
  if (control->delay_ms > 0) usleep((useconds_t)control->delay_ms * 1000);
  return control->skip != 0 ? 0 : (int)syscall(call, fd);
}

int fsync(int fd) { return Sync(SYS_fsync, fd); }
int fdatasync(int fd) { return Sync(SYS_fdatasync, fd); }
