"""A cluster joins a kit while another one's keys are rotated. One write of one command arrives only after the other command has ended."""
import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from chart_pods import Operator, files_of
from fake_s3 import FakeS3
from rig import KEY, OK


class Race:
    def __init__(self, folder, s3):
        self.s3, self.operator = s3, Operator(folder, s3)
        self.operator.secret(*self.operator.store)

    def add(self, name="search"):
        return self.operator.run("chart", "secret", "--name", name, *self.operator.store)

    def rotate(self, *flags):
        return self.operator.run("chart", "secret", "--name", "shop", "--rotate", *flags)

    def cross(self, delayed, other):
        """The results of both. The first record that `delayed` writes for `shop` is on its way while `other` runs."""
        held, released = threading.Event(), threading.Event()

        def hold(request):
            if request.method == "PUT" and "shop=setup/kit/record-" in request.key and not held.is_set():
                held.set()
                self.s3.lock.release()
                released.wait()
                self.s3.lock.acquire()
        self.s3.quirk = hold
        with ThreadPoolExecutor() as pool:
            first = pool.submit(delayed)
            try:
                assert held.wait(60)
                second = other()
            finally:
                released.set()
            return first.result(), second

    def kits(self):
        return sorted(self.operator.kit.parent.glob("recovery-kit*"))

    def found_by_the_newest_kit(self):
        self.operator.kit = self.kits()[-1]
        return sorted(one["cluster"] for one in json.loads(self.operator.run("status", "-o", "json").out))


@pytest.fixture
def race(tmp_path, cleanup):
    s3 = FakeS3()
    cleanup.callback(s3.close)
    return Race(tmp_path / "operator", s3)


def recipient(secret):
    return re.search(r"age1\w+", secret["keeper.yaml"])[0]


@pytest.mark.parametrize("rotation_is_late", [False, True])
def test_both_hold(race, rotation_is_late):
    names, used = [f"new{i}" for i in range(4)], {recipient(race.operator.secret())}
    for name in names:  # names that are drawn at random order two records of one generation
        def add(name=name):
            return race.add(name)
        rotated, added = race.cross(race.rotate, add) if rotation_is_late else race.cross(add, race.rotate)[::-1]
        assert (rotated.code, added.code) == (OK, OK), (rotated, added)
        assert recipient(files_of(rotated.out)) == recipient(race.operator.secret()) not in used
        used.add(recipient(files_of(rotated.out)))
    assert race.found_by_the_newest_kit() == [*names, "shop"] and len(race.kits()) == 1


def test_two_clusters_join_at_once(race):
    assert [run.code for run in race.cross(race.add, lambda: race.add("ops"))] == [OK, OK]
    assert race.found_by_the_newest_kit() == ["ops", "search", "shop"] and len(race.kits()) == 1


def test_no_cluster_joins_a_kit_that_was_just_replaced(race):
    added, rotated = race.cross(race.add, lambda: race.rotate("--stolen"))
    assert (rotated.code, added.code, added.out) == (OK, KEY, "") and "use the new one" in added.err, added


def test_a_rotation_after_a_theft_names_a_cluster_that_has_just_joined_and_then_takes_it_along(race):
    rotated, added = race.cross(lambda: race.rotate("--stolen"), race.add)
    assert added.code == OK and "cluster search was just added" in rotated.err, rotated
    assert race.rotate("--stolen").code == OK
    assert race.found_by_the_newest_kit() == ["search", "shop"]
