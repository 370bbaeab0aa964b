"""Each event under each condition, and each ordered pair of events. After each event, Site.check judges the result."""
import dataclasses
import itertools
import shlex

import fake_s3
import pytest
import rig
from events import EVENTS
from harness.site import Conditions, NotServing, Site

CONDITIONS = {
    "distant_store": Conditions(store_latency=0.1),
    "narrow_store_link": Conditions(store_bandwidth=128 << 10),
    "slow_syncs": Conditions(sync_ms=20),
    "little_free_disk": Conditions(free_mib=215),
    "near_quota": Conditions(quota_used=0.75),
    "above_quota": Conditions(quota_used=1.2),
    "distant_peers": Conditions(peer_delay=0.02),
    "distant_peers_with_leases": Conditions(peer_delay=0.035, leases=3000, watchers=1000),
    "slow_names": Conditions(names="slow"),
    "silent_names": Conditions(names="silent"),
    "missing_names": Conditions(names="missing"),
    "shared_names": Conditions(names="shared"),
    "skewed_clocks": Conditions(clock_skew=40),
    "slow_ssh": Conditions(ssh_logins=(6, 6, 6)),
    "slow_ssh_on_one_host": Conditions(ssh_logins=(6,)),
    "auth": Conditions(auth=True),
    "mutual_tls": Conditions(tls=True),
    "one_member": Conditions(members=1),
    "five_members": Conditions(members=5),
    "beside_etcd": Conditions(etcd_members=2),
}


def chain_of(first):
    """Has `first` before and after itself and each later event."""
    later = list(EVENTS)[list(EVENTS).index(first) + 1:]
    return [first, first, *itertools.chain.from_iterable((other, first) for other in later)]


def test_the_chains_have_every_ordered_pair():
    assert {pair for first in EVENTS for pair in itertools.pairwise(chain_of(first))} == set(itertools.product(EVENTS, repeat=2))


@pytest.fixture
def run(request, tmp_path, s3, seed, monkeypatch):
    monkeypatch.setattr(fake_s3, "PAGE", 1000)

    def play(name, conditions, events):
        (tmp_path / name).mkdir()
        s3.versions.clear()
        with Site(tmp_path / name, conditions, s3.port, rig.rng(request.node.name)) as site:
            try:
                site.start().check()
                for event in events:
                    print(f"{name}: {event}", flush=True)
                    EVENTS[event](site)
                    site.check()
            finally:
                print(site.cluster.log_tails(2500), site.keeper and site.keeper.daemon and site.keeper.log()[-2500:])

    def beside_etcd(conditions, events):
        print(f'To repeat: ENGRAM_TEST_SEED={seed} "$(scripts/python-tools)/pytest" {shlex.quote(request.node.nodeid)}')
        try:
            play("engram", conditions, events)
        except NotServing as failure:
            play("etcd", dataclasses.replace(conditions, etcd_members=99), events)
            raise AssertionError(f"etcd serves through the same events, and Engram does not: {failure}") from failure
    return beside_etcd


def test_a_sample(run):
    run(Conditions(store_latency=0.02, sync_ms=2, free_mib=215, auth=True), ["power_cut", "compact", "restore"])


@pytest.mark.slow
@pytest.mark.parametrize("condition", CONDITIONS)
def test_each_event_under(run, condition):
    conditions = CONDITIONS[condition]
    if not conditions.quota_used:
        conditions = dataclasses.replace(conditions, history_mib=20)
    # `restore` comes last, since its new members have new disks.
    events = [event for event in EVENTS if event != "recover" or not conditions.names]  # its hosts lack the members' name server
    run(conditions, sorted(events, key=lambda event: event == "restore"))


@pytest.mark.slow
@pytest.mark.parametrize("first", EVENTS)
def test_each_pair_with(run, first):
    run(Conditions(), chain_of(first))
