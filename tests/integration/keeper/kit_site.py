"""Clusters with keepers that are run by hand, and an operator who has only their kit."""
import base64
import hashlib
import json
import shlex
import shutil
import subprocess
from pathlib import Path

from bucket_rig import isolated_environment
from rig import KEEPER, OK, Member, Run, stand_for_another_host, tool


class Site:
    def __init__(self, folder, adopt):
        self.folder, self.adopt = folder, adopt
        self.members, self.keepers = {}, {}
        for name in ("tmp", "safe"):
            (folder / name).mkdir(exist_ok=True)
        self.env = {**isolated_environment(folder), "TMPDIR": str(folder / "tmp")}
        self.kit = folder / "safe/recovery-kit"

    def run(self, *words, code=OK, before=()):
        command = [*before, KEEPER, *map(str, words)]
        done = subprocess.run(command, cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=300)
        run = Run(command, done.returncode, done.stdout, done.stderr, 0)
        assert code is None or run.code == code, run
        return run

    def add_cluster(self, name, store="store", keepers=1, flags=()):
        """The first one makes the kit. The copies of the kit that later ones write are thrown away."""
        self.members[name] = Member("engram", self.folder / f"data-{name}")
        self.adopt(self.members[name])
        kit = ["--kit", self.kit] if self.kit.exists() else []
        made = self.run("init", "--endpoints", self.members[name].start().url, "--name", name,
                        "--store", store, "--dir", f"{name}-1", "-o", "json", *kit, *flags).json
        Path(made["recovery_kit"]).unlink() if kit else shutil.move(made["recovery_kit"], self.kit)
        (self.folder / f"{name}-1/recovery-identity").unlink(missing_ok=True)
        for number in range(2, keepers + 1):
            self.run(*shlex.split(made["join_command"])[1:], "--dir", f"{name}-{number}")
        self.keepers[name] = [self.folder / f"{name}-{number}/keeper.yaml" for number in range(1, keepers + 1)]
        for config in self.keepers[name]:
            stand_for_another_host(config)
        return self

    def back_up(self, name, value, keeper=None):
        """Returns the revision at which /a has the value, and the snapshot's name."""
        revision = self.members[name].client().put("/a", value)
        return revision, self.run("backup", "--config", keeper or self.keepers[name][-1], "-o", "json").json["name"]

    def value(self, name, *flags):
        return self.run("get", name, "/a", *flags).out.strip()

    def keeper_flags(self, *names):
        return [word for name in names or self.keepers for path in self.keepers[name] for word in ("--keeper", path)]

    def rotate(self, *flags, kit=None):
        """Returns the kit to use from then on."""
        return Path(self.run("keys", "rotate", *flags, "--kit", kit or self.kit, *self.keeper_flags(), "--yes", "-o", "json").json["recovery_kit"])

    def steal(self, keeper):
        """A copy of a node, which goes on as a keeper of its own."""
        loot = self.folder / "loot"
        shutil.copytree(keeper.parent, loot, ignore=shutil.ignore_patterns("state"))
        (loot / "keeper.yaml").write_text(keeper.read_text().replace(str(keeper.parent), str(loot)))
        return loot / "keeper.yaml"


def age(identities, data):
    """What the real program decrypts, or None."""
    done = subprocess.run([tool("age"), "-d", *(f"--identity={one}" for one in identities)], input=data, capture_output=True)
    return done.stdout if done.returncode == 0 else None


def opens(identity, store, name):
    """Whether `age` opens the object with that file, or with any identity that it leads to in any keyring of the store."""
    held = [identity]
    keyrings = [base64.b64decode(json.loads(path.read_text().splitlines()[0])["identities"]) for path in store.glob("*=setup/kit/keyring-*")]
    while found := [(keyring, text) for keyring in keyrings if (text := age(held, keyring))]:
        for keyring, text in found:
            keyrings.remove(keyring)
            held.append(store.parent / f"from-keyring-{len(held)}")
            held[-1].write_bytes(text)
    return age(held, (store / name).read_bytes()) is not None


def digests(folder):
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.rglob("*") if path.is_file()}
