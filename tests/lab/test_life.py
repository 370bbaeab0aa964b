"""A year in the life of a kubeadm cluster that starts on its own etcd, under constant writes and watches.

The seed draws the order of the events and their nodes. ENGRAM_LAB_EVENTS=a,b runs these events of life.py instead."""
import os
import shutil
import time
from pathlib import Path
from random import Random

import disasters
import life
import manual
import pytest
import rig
from harness.programs import KUBERNETES_VERSION, release_program
from released_keepers import ReleasedKeepers
from traffic import Traffic

pytestmark = pytest.mark.slow


def test_a_year_in_the_life(new_lab, seed, tmp_path, cleanup):
    random = Random(seed)
    named = os.environ.get("ENGRAM_LAB_EVENTS")
    events = [{event.__name__: event for event in life.EVENTS}[name] for name in named.split(",")] if named else life.draw(random)
    print("events:", ",".join(event.__name__ for event in events))

    lab = new_lab(versions=(life.FIRST_VERSION, KUBERNETES_VERSION))
    if life.upgrade_from_the_last_release in events:
        lab.add_image("release", life.image_of_the_last_release()[1])
    shutil.copy(rig.program("etcd", "etcd"), lab.files)
    # A kubelet starts a changed member only after a request to its own API server, which has no member then, has timed out.
    keepers = manual.start_the_keepers(lab.create("etcd", request_timeout="10s"))
    disasters.add_a_custom_resource(lab)
    disasters.add_a_dead_worker(lab)
    year = life.Life(lab, keepers, cleanup.enter_context(Traffic(lab, tmp_path)), random)
    year.check()
    for event in events:
        began = time.monotonic()
        event(year)
        year.check()
        print(f"{event.__name__}: {time.monotonic() - began:.0f} s", flush=True)
    year.await_cache_check()
    year.check()


def test_the_checks_find_two_faults_of_an_earlier_release(new_lab, seed, tmp_path, cleanup):
    lab = new_lab(bin_dir=Path(release_program("e091f35", "engram")).parent).create("etcd")
    shutil.copy(rig.program("etcd", "etcd"), lab.files)
    keepers = ReleasedKeepers(lab)
    year = life.Life(lab, keepers, cleanup.enter_context(Traffic(lab, tmp_path)), Random(seed))

    keepers.set_up(shared_keys=False)
    with pytest.raises(AssertionError, match="identit") as failure:
        year.check()
    print("a keeper on each node:", failure.value)

    keepers.set_up(shared_keys=True)
    year.check_status()
    year.check_restore()
    with pytest.raises(AssertionError, match="takes the empty cluster for the real one") as failure:
        life.a_removed_member_starts_empty(year)
    print("a wiped first member:", failure.value)
