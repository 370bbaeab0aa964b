"""Three members and three keepers under a real API server and mixed faults, for ENGRAM_LONG_RUN_MINUTES and at least one of each fault."""
import itertools
import json
import os
import statistics
import time

import events
import fake_s3
import pytest
import rig
from engram_testing import b64, wait_for
from harness.api_server import ApiServer
from harness.disks import cut_power
from harness.limits import anonymous_mib
from harness.site import Conditions, Site

pytestmark = pytest.mark.slow
MINUTES = float(os.environ.get("ENGRAM_LONG_RUN_MINUTES", 0))
ROUND_SECONDS = 20
# From the third fifth of the run to the last. Before that, caches and the raft log still fill.
GROWTH_MAX = {"MiB of memory": 16, "descriptors": 8, "threads": 4, "files": 16, "segments outside roll-ups": 1500}
# Each backlog and each reading of the bucket opens some for half a minute, so only the lowest count shows a leak. The others are medians.
COME_IN_BURSTS = ("descriptors", "threads")


def victim(site):
    """The last member and the last keeper are never restarted, or their memory would say nothing."""
    return site.draw.choice(site.cluster.nodes[:-1])


def outage(site):
    time.sleep(site.draw.uniform(1, 10))


def power_cut(site):
    node = victim(site)
    cut_power([node.disk, site.keeper.disk], [node.process, site.keeper.daemon])
    outage(site)
    site.keeper.start(wait=False)
    events.start(site, node)


def wipe(site):
    node = victim(site)
    node.wipe()
    events.start(site, node)


def freeze(site):
    leader = site.cluster.leader()
    leader.pause()
    outage(site)
    leader.resume()


def kill_keeper(site):
    keeper = site.draw.choice(site.offsite.keepers[:-1])
    keeper.kill()
    outage(site)
    keeper.start()


def lose_bucket(site):
    for keeper in site.offsite.keepers:
        keeper.relay.cut()
    outage(site)
    for keeper in site.offsite.keepers:
        keeper.relay.heal()


FAULTS = [power_cut, wipe, freeze, kill_keeper, lose_bucket, events.partition, events.defragment, events.back_up]


def change_objects(api, number):
    """Creates, updates and deletes ConfigMaps. The API server must then list exactly those of this round."""
    names = [f"map-{i}" for i in range(5 * number, 5 * number + 20)]
    items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"round": str(number)}}, "data": {"text": name * 200}}
             for name in names]
    api.kubectl("apply", "--server-side", "--validate=false", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    api.kubectl("delete", "configmaps", "--wait=false", f"--selector=round!={number}")
    assert set(api.kubectl("get", "configmaps", "-o", "jsonpath={.items[*].metadata.name}").split()) == set(names)


def usage(name, process, folder):
    proc = f"/proc/{process.pid}"
    return {(name, "MiB of memory"): anonymous_mib(process), (name, "descriptors"): len(os.listdir(f"{proc}/fd")),
            (name, "threads"): len(os.listdir(f"{proc}/task")), (name, "files"): sum(len(files) for _, _, files in os.walk(folder))}


def growth_of(fifths):
    """Yields a line for each measure that is not flat."""
    for name, measure in sorted(fifths[0]):
        values = [fifth[name, measure] for fifth in fifths]
        line = f"{name}, {measure} in each fifth: {' '.join(f'{value:.0f}' for value in values)}"
        print(line)
        if values[4] - values[2] > GROWTH_MAX[measure]:
            yield line


def run_fifth(site, api, s3, numbers):
    """Returns the usage of the member and the keeper that are never restarted."""
    member, keeper, samples = site.cluster.nodes[-1], site.offsite.keepers[-1], []
    end = time.monotonic() + 60 * MINUTES / 5
    while len(samples) < len(FAULTS) / 5 or time.monotonic() < end:
        number, began = next(numbers), time.monotonic()
        fault = FAULTS[number] if number < len(FAULTS) else site.draw.choice(FAULTS)
        print(f"round {number}: {fault.__name__}", flush=True)
        fault(site)
        site.check()
        s3.forget_history()
        # This process also relays between the members, and a garbage collection of hours of records would hold that up.
        for relay in (site.offsite.relay, *(one.relay for one in site.offsite.keepers)):
            relay.exchanges.clear()
        change_objects(api, number)
        time.sleep(max(0, min(end, began + ROUND_SECONDS) - time.monotonic()))
        with s3.lock:
            segments = sum("/archive/live/" in key for key in s3.objects())
        samples.append({**usage("member", member.process, member.data_dir), **usage("keeper", keeper.daemon, keeper.state_dir),
                        ("bucket", "segments outside roll-ups"): segments})

    fifth = {(name, measure): (min if measure in COME_IN_BURSTS else statistics.median)(sample[name, measure] for sample in samples)
             for name, measure in samples[0]}
    print(fifth, flush=True)
    return fifth


def everything(client, revision=0):
    response = client.call("/v3/kv/range", {"key": b64("\0"), "range_end": b64("\0"), "revision": revision})
    return rig.revision_of(response), response["kvs"]


def test_mixed_faults_end_with_an_exact_restore_and_no_growth(tmp_path, s3, seed, monkeypatch):
    monkeypatch.setattr(fake_s3, "PAGE", 1000)
    with Site(tmp_path, Conditions(keepers=3, store_latency=0.02), s3.port, rig.rng("long run")) as site:
        site.start().oldest_revision = None
        numbers = itertools.count()
        with ApiServer(tmp_path / "api", site.urls()) as api:
            api.start()
            fifths = [run_fifth(site, api, s3, numbers) for _ in range(5)]

        newest = events.store_last_write(site)
        wait_for("one window without a gap", lambda: len(site.keeper.living()["windows"]) == 1)
        revision, restored = site.offsite.restored_keys(read=everything)
        assert revision >= newest and restored == everything(site.cluster.nodes[-1].client(), revision)[1]
        print(f"{next(numbers)} faults; {len(restored)} keys are restored at revision {revision}")
        grown = list(growth_of(fifths))
        assert MINUTES < 75 or not grown  # the first roll-ups replace their parts after half an hour
