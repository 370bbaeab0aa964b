"""What the tests of S3 stores share: a host that knows nothing of AWS, and one walk through a backup's life."""
import os
import random
from pathlib import Path
from typing import Any

from rig import OK, SEED, compare

RETENTION = "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}"


def isolated_environment(home: Path) -> dict[str, str]:
    """No credentials, no proxy, and every address that the keeper could default to leads to a closed loopback port."""
    closed = "http://127.0.0.1:1"
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "ENGRAM_KEEPER_")) and not k.lower().endswith("_proxy")}
    return {**kept, "HOME": str(home), "AWS_ENDPOINT_URL": closed, "AWS_ENDPOINT_URL_STS": closed, "AWS_EC2_METADATA_SERVICE_ENDPOINT": closed,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": closed}


def use_bucket(r: Any, endpoint: str, **more: str) -> None:
    """Makes the bucket `backups` the only store of the rig's keeper, with keys in the environment."""
    r.keeper.env = {**isolated_environment(r.folder), "AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
    r.keeper.configure(stores=[{"name": "s3", "type": "s3", "endpoint": endpoint, "bucket": "backups", "prefix": "site", **more}],
                       cluster_more=RETENTION)


def fill_past_one_part(r: Any) -> None:
    """17 MiB that do not compress."""
    print(f"seed {SEED}")
    generator = random.Random(SEED)
    for i in range(17):
        r.client.put(f"/big/{i}", generator.randbytes(1 << 20))


def back_up_verify_prune_restore(r: Any) -> None:
    r.keeper.ok("check")
    for i in range(2):
        r.client.put("/a", str(i))
        r.keeper.ok("backup")
    fill_past_one_part(r)
    assert r.keeper.json("backup")["stored_bytes"] > 16 << 20
    assert r.keeper.json("verify", "--all", "--deep")["read_back"] >= 3
    pruned = r.keeper.json("prune")
    assert pruned
    r.keeper.ok("prune", "--yes")
    assert not {o["name"] for o in r.keeper.json("list")} & {o["name"] for o in pruned}
    store = r.keeper.stores[0]
    options = [f"--store-option={key}={store[key]}" for key in ("endpoint", "addressing") if key in store]
    folder = r.folder / "restored"
    r.keeper.env["TMPDIR"] = str(r.folder)
    restored = r.keeper.plain("restore", "--store=s3://backups/site", *options, f"--identity={r.keeper.recovery}", "--trust-any-signer",
                              f"--data-dir={folder}", "--no-bump")
    assert restored.code == OK, restored
    compare(r.client.state()[1], r.on(folder).client().state()[1], "restored from the bucket")
