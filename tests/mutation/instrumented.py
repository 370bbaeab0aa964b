"""A copy of the checkout, built with coverage counters in the deciding files. The checkout's own sources are never mutated."""
import fcntl
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
WORK = ROOT / "build/mutation"
TREE = WORK / "tree"
FILES = [line for line in (HERE / "deciding-files.txt").read_text().splitlines() if line.startswith("src/")]
UNIT_TESTS = sorted({f"{Path(file).parent.name}_test" for file in FILES})
TARGETS = ["integration_programs", "engram_sim", "keeper_sim", *UNIT_TESTS]
# The counters are mapped to their file, so they survive SIGKILL.
FLAGS = (f"-fprofile-instr-generate=/dev/null -fprofile-list={shlex.quote(str(TREE))}/profile-list -fprofile-update=atomic -fcoverage-mapping "
         "-mllvm -runtime-counter-relocation -mllvm -limited-coverage-experimental -Wno-unused-command-line-argument")
PROFILE_LIST = "fun:main\n" + "".join(f"src:*/{file}\n" for file in FILES)  # a program without any counter prints an error


def copy_sources(replaced):
    """Writes only what differs, so that the build is incremental."""
    listed = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], cwd=ROOT, text=True).split("\0")
    names = {name for name in listed if (ROOT / name).is_file() and not name.startswith("tests/fuzz/corpus/")}
    for name in names | replaced.keys():
        copy, content = TREE / name, replaced.get(name) or (ROOT / name).read_bytes()
        if not copy.exists() or copy.read_bytes() != content:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(content)
            if name in names:
                shutil.copymode(ROOT / name, copy)
    for copy in [*TREE.glob("src/**/*"), *TREE.glob("tests/**/*")]:
        if copy.is_file() and str(copy.relative_to(TREE)) not in names:
            copy.unlink()


def build(into, targets=TARGETS, replaced=None):
    """Makes `into` a checkout with these targets built, in which tests can run while the next build goes on."""
    TREE.mkdir(parents=True, exist_ok=True)
    with (WORK / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        copy_sources({"profile-list": PROFILE_LIST.encode(), **(replaced or {})})
        if not (TREE / "build/release/build.ninja").exists():  # where the tests look for programs
            subprocess.run(["cmake", "--preset=quick", "-Bbuild/release", f"-DCMAKE_CXX_FLAGS={FLAGS}"], cwd=TREE, stdout=subprocess.DEVNULL, check=True)
        if subprocess.run([TREE / "scripts/build", "release", *targets]).returncode != 0:
            sys.exit("the instrumented build failed")

        def left_out(folder, names):
            return set(names) - {"bin"} if Path(folder) == TREE / "build/release" else ()
        shutil.copytree(TREE, into, symlinks=True, ignore=left_out)
