"""The files in deploy/ agree with the programs and with each other."""
import hashlib
import json
import re

import pytest
import yaml
from engram_testing import BIN, ROOT, free_port, running
from machine import VERSION, Process, fetch, run

DEPLOY = ROOT / "deploy"
MEMBERS = sorted(DEPLOY.glob("static-pod/**/*.yaml"))
DASHBOARD = json.loads((DEPLOY / "keeper/dashboard.json").read_text())
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]


def container_of(manifest):
    return yaml.safe_load(manifest.read_text())["spec"]["containers"][0]


def is_within(path, folders):
    return any(f"{path}/".startswith(f"{folder}/") for folder in folders)


def written_paths(example):
    config = yaml.safe_load((DEPLOY / "keeper" / example).read_text())
    return [config.get("state_dir", "/var/lib/engram-keeper"), *(store["path"] for store in config["stores"] if store["type"] == "file")]


def writable_paths(unit):
    return [path.lstrip("-") for line in re.findall(r"^ReadWritePaths=(.*)", (DEPLOY / unit).read_text(), re.M) for path in line.split()]


def test_pods_and_pages_name_the_current_image():
    etcd_version = re.search(r"^etcd Version: (.*)", run(f"{BIN}/engram", "--version"), re.M)[1]
    tag = f"{etcd_version}-engram.{VERSION}"
    assert len(MEMBERS) == 4
    for manifest in [*MEMBERS, DEPLOY / "keeper/engram-keeper.yaml"]:
        assert container_of(manifest)["image"] == f"localhost/engram/etcd:{tag}", manifest
    assert set(re.findall(r"[\d.]+-engram\.[\d.]+", (ROOT / "docs/kubeadm-by-hand.md").read_text())) == {tag}


@pytest.mark.parametrize("manifest", MEMBERS, ids=lambda path: path.stem)
def test_the_server_accepts_a_pods_flags_and_they_ask_for_no_alarm(manifest):
    _, *flags = container_of(manifest)["command"]
    assert "etcd Version" in run(f"{BIN}/engram", *flags, "--version")
    assert not any("CompactHashCheck" in flag for flag in flags)


def test_the_pods_and_the_unit_may_write_their_cluster_record():
    for container in map(container_of, MEMBERS):
        (path,) = (variable["value"] for variable in container["env"] if variable["name"] == "ETCD_ENGRAM_CLUSTER_RECORD")
        assert is_within(path, [mount["mountPath"] for mount in container["volumeMounts"] if not mount.get("readOnly")])
    unit = (DEPLOY / "systemd/engram.service").read_text()
    assert re.search(r"CLUSTER_RECORD=/var/lib/(.*)/", unit)[1] in re.search(r"^StateDirectory=(.*)", unit, re.M)[1].split()


@pytest.mark.parametrize("example", ["dev.yaml", "kubeadm.yaml", "fleet.yaml"])
def test_the_keepers_unit_may_write_where_an_example_does(example):
    for path in written_paths(example):
        assert is_within(path, writable_paths("keeper/engram-keeper.service")), path


def test_the_servers_unit_may_write_its_data_directory():
    assert is_within(re.search(r"^ETCD_DATA_DIR=(.*)", (DEPLOY / "systemd/engram.env").read_text(), re.M)[1], writable_paths("systemd/engram.service"))


@pytest.mark.parametrize("unit", ["systemd/engram.service", "keeper/engram-keeper.service"])
def test_a_unit_never_stops_restarting(unit):
    assert re.findall(r"^StartLimit.*", (DEPLOY / unit).read_text(), re.M) == ["StartLimitIntervalSec=0"]


def test_the_settings_file_is_as_released():
    """If it changed, dpkg would stop each upgrade of a member that has edited it, and ask. New defaults go into the unit."""
    assert hashlib.sha256((DEPLOY / "systemd/engram.env").read_bytes()).hexdigest() == "1d6b2937ce588b30ff7c7fb366059e7a3b193bd4833a039629fc5d1736372d81"


def test_every_metric_of_the_dashboard_is_exported(tmp_path):
    keeper = [f"{BIN}/engram-keeper", "--config", tmp_path / "keeper.yaml"]
    for folder in ("store", "pki"):
        (tmp_path / folder).mkdir()
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90", "-subj", "/CN=ca",
        "-keyout", tmp_path / "pki/ca.key", "-out", tmp_path / "pki/ca.crt")
    run(*keeper, "keys", "generate", "--identity", tmp_path / "identity", "--signing", tmp_path / "sign")
    recipient = (tmp_path / "identity").read_text().split("# public key: ")[1].split()[0]
    listen = f"127.0.0.1:{free_port()}"
    wanted = set(re.findall(r"\bengram_\w+", json.dumps(DASHBOARD)))
    assert len(wanted) > 15

    with running(tmp_path / "data") as server:
        server.put("key", "value")
        (tmp_path / "keeper.yaml").write_text(yaml.safe_dump({
            "state_dir": f"{tmp_path}/state", "listen": listen, "signing_key_file": f"{tmp_path}/sign",
            "encryption": {"recipients": [recipient], "identity_file": f"{tmp_path}/identity"},
            "stores": [{"name": "disk", "type": "file", "path": f"{tmp_path}/store"}],
            "clusters": [{"name": "prod", "endpoints": [f"http://{server.endpoint}"], "bundle": {"paths": [f"{tmp_path}/pki"]},
                          "drill": {"every": "1d", "server": f"{BIN}/engram"}}]}))
        run(*keeper, "backup")
        run(*keeper, "bundle", "take")
        run(*keeper, "drill", "run")

        daemon = Process([*keeper, "run"], tmp_path / "keeper.log")
        try:
            def all_exported():
                wanted.difference_update(re.findall(r'^(\w+)\{[^}]*cluster="prod"', fetch(f"http://{listen}/metrics") or "", re.M))
                return not wanted
            daemon.wait_until("all metrics are exported", all_exported, seconds=60)
        finally:
            print("not exported:", sorted(wanted))
            daemon.stop()


@pytest.mark.slow
def test_promtool_accepts_the_alert_rules_and_the_dashboards_queries(promtool, tmp_path):
    rules = [{"record": f"query:{number}", "expr": query.replace("$__rate_interval", "5m")} for number, query in enumerate(QUERIES)]
    (tmp_path / "dashboard.yaml").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    report = run(promtool, "check", "rules", "--lint-fatal", DEPLOY / "alerts/engram.rules.yaml", DEPLOY / "keeper/alerts.yaml", tmp_path / "dashboard.yaml")
    assert report.count("SUCCESS") == 3


@pytest.mark.slow
@pytest.mark.parametrize(("free_gib", "ratio", "firing"), [(7, 0.1, []), (5, 0.8, ["EngramDiskSmallerThanQuota", "EngramStoreFilling"])])
def test_alerts_come_before_a_refusal_or_a_full_disk_under_any_job(promtool, tmp_path, free_gib, ratio, firing):
    values = {'engram_disk_free_bytes{disk="db",': free_gib << 30, "etcd_mvcc_db_total_size_in_bytes{": 2 << 30,
              "etcd_server_quota_backend_bytes{": 8 << 30, "engram_autopilot_data_ratio{": ratio}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(DEPLOY / "alerts/engram.rules.yaml")], "tests": [{
        "interval": "1m",
        "input_series": [{"series": series + 'job="kube-etcd"}', "values": f"{value}+0x60"} for series, value in values.items()],
        "promql_expr_test": [{"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "1h",
                              "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in firing]}]}]}))
    assert "SUCCESS" in run(promtool, "test", "rules", tmp_path / "test.yaml")


def test_needrestart_leaves_only_the_server_alone():
    script = (ROOT / "packaging/debian/needrestart.conf").read_text() + "($rule, $restart) = %{$nrconf{override_rc}}; print $restart, grep /$rule/, @ARGV"
    assert run("perl", "-e", script, "engram.service", "engram-keeper.service") == "0engram.service"


def test_the_unit_ends_no_long_replacement_and_the_move_masks_etcd():
    unit = (DEPLOY / "systemd/engram.service").read_text()
    assert "\nTimeoutStartSec=infinity\n" in unit
    assert "\nConflicts=etcd.service\n" in unit and "systemctl mask etcd" in (DEPLOY.parent / "docs/operations.md").read_text()


def test_the_unit_waits_for_the_mount_of_etcd_but_does_not_depend_on_it():
    unit = (DEPLOY / "systemd/engram.service").read_text()
    assert re.findall(r"^RequiresMountsFor=(.*)", unit, re.M) == ["/var/lib/engram"]
    assert "\nAfter=var-lib-etcd.mount\n" in unit
