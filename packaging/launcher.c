// The tarball's bin/PROGRAM: starts lib/engram/programs/PROGRAM with the loader and the libraries
// beside it. An ELF file can name its loader only by a fixed path, so this one is linked
// statically. LD_LIBRARY_PATH stays as it is: the system's programs that Engram starts must not
// load ours.
#define _GNU_SOURCE
#include <err.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

enum { kCannotRun = 127 };

static char* Join(const char* first, const char* second, const char* third) {
  char* text = NULL;
  if (asprintf(&text, "%s%s%s", first, second, third) < 0) errx(kCannotRun, "out of memory");
  return text;
}

// Returns the absolute path of the file that `path` links to. Links to folders stay in it: the
// keeper saves the server's path, and an upgrade may move a link such as /opt/engram.
static char* FollowLinks(const char* path) {
  char* file = Join(path, "", "");
  if (file[0] != '/') {
    const char* here = getcwd(NULL, 0);
    if (here == NULL) err(kCannotRun, "cannot find the current folder");
    file = Join(here, "/", file);
  }
  char target[PATH_MAX];
  for (ssize_t length; (length = readlink(file, target, sizeof target - 1)) > 0;) {
    target[length] = '\0';
    strrchr(file, '/')[1] = '\0';
    file = Join(target[0] == '/' ? "" : file, target, "");
  }
  return file;
}

int main(int argc, char** argv) {
  if (argc < 1) return kCannotRun;
  // Unlike /proc/self/exe, this needs no mount.
  char* launcher = FollowLinks((const char*)getauxval(AT_EXECFN));
  const char* program = strrchr(launcher, '/') + 1;
  char* bin = Join(launcher, "", "");
  *strrchr(bin, '/') = '\0';
  if (strpbrk(bin, ":;$") != NULL) {
    errx(kCannotRun, "cannot run from %s: move it to a path without ':', ';' and '$'", bin);
  }
  char* libraries = Join(bin, "/../lib/engram", "");

  // Under etcd's names the programs respond as etcd's do, so they get the name that was typed.
  char* name = argv[0];
  if (strcmp(program, "engram-keeper") == 0) {
    // The keeper starts itself by argv[0] for a scheduled drill, and a drill finds `engram` by
    // PATH.
    name = launcher;
    const char* path = getenv("PATH");
    if (path == NULL || *path == '\0') path = "/usr/local/bin:/usr/bin:/bin";
    if (setenv("PATH", Join(bin, ":", path), 1) != 0) err(kCannotRun, "cannot set PATH");
  }

  char* const head[] = {Join(libraries, "/loaders/", program),
                        "--inhibit-cache",
                        "--library-path",
                        libraries,
                        "--argv0",
                        name,
                        Join(libraries, "/programs/", program)};
  const size_t tail_bytes = (size_t)argc * sizeof *argv;  // with the final NULL
  char** command = malloc(sizeof head + tail_bytes);
  if (command == NULL) errx(kCannotRun, "out of memory");
  memcpy(mempcpy(command, head, sizeof head), argv + 1, tail_bytes);
  execv(command[0], command);
  err(kCannotRun, "link to this program in its unpacked folder instead of copying it: %s",
      command[0]);
}
