"""The Helm chart renders what its pods need, and refuses wrong values. tests/lab/test_chart_releases.py runs it."""
import re
import subprocess
import sys
import tarfile

import pytest
import yaml
from engram_testing import BIN, ROOT
from harness import programs
from machine import BUILD, VERSION, run

SOURCE = ROOT / "deploy/chart"
TIME = "2026-08-10T14:30:00Z"
BACKUPS = {"backups": {"secret": "engram-keeper"}}
SNAPSHOT = {"volume": {"persistentVolumeClaim": {"claimName": "snapshots"}}, "file": "old/snapshot.db"}
EVERYTHING = {**BACKUPS, "auth": {"secret": "root"}, "tls": {"issuerRef": {"name": "ca"}}, "monitoring": {"enabled": True, "labels": {"release": "prometheus"}},
              "restore": SNAPSHOT, "image": {"pullSecrets": ["registry"]}, "nodeSelector": {"disk": "ssd"}, "tolerations": [{"operator": "Exists"}],
              "priorityClassName": "high", "podAnnotations": {"a": "b"}, "storage": {"className": "fast"}}


@pytest.fixture(scope="module")
def chart(dist):
    return dist("chart") / f"engram-{VERSION}.tgz"


def template(chart, values, *flags):
    return subprocess.run([programs.helm(), "template", "etcd", chart, "--namespace=shop", "--values=-", *flags],
                          input=yaml.safe_dump(values), capture_output=True, text=True)


def render(chart, values, *flags):
    done = template(chart, values, *flags)
    assert done.returncode == 0, done.stderr
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(done.stdout) if one}


def pod_of(chart, values):
    return render(chart, values)["StatefulSet", "etcd"]["spec"]["template"]["spec"]


def test_the_package_is_reproducible_and_renders_as_the_checkout(chart, tmp_path):
    for out in "ab":
        run("env", "SOURCE_DATE_EPOCH=1", sys.executable, "-B", ROOT / "packaging/dist.py", BUILD, tmp_path / out, "chart")
    assert (tmp_path / "a" / chart.name).read_bytes() == (tmp_path / "b" / chart.name).read_bytes()
    with tarfile.open(chart) as archive:
        assert all(entry.isfile() or entry.isdir() for entry in archive)
    run(programs.helm(), "lint", "--strict", chart)
    assert render(chart, EVERYTHING) == render(SOURCE, EVERYTHING)


def test_an_upgrade_renders_as_an_install_and_scaling_restarts_no_pod(chart):
    installed = render(chart, EVERYTHING)
    scaled = render(chart, {**EVERYTHING, "replicas": 0}, "--is-upgrade")
    assert scaled["StatefulSet", "etcd"]["spec"].pop("replicas") == 0 and installed["StatefulSet", "etcd"]["spec"].pop("replicas") == 3
    assert scaled == installed
    templates = {path.name: path.read_text() for path in SOURCE.glob("templates/*")}
    assert not re.search(r"\b(lookup|IsInstall|IsUpgrade|rand[A-Z]\w*|helm\.sh/hook)\b", "".join(templates.values()))
    assert [name for name, text in templates.items() if re.search(r"\bnow\b", text)] == ["_checks.tpl"]  # which renders nothing


@pytest.mark.parametrize("values", [{}, EVERYTHING, *({**BACKUPS, "restore": {"to": to, "undoUntil": TIME}} for to in (TIME, 123456789))],
                         ids=["default", "everything", "time", "revision"])
def test_the_server_accepts_the_flags_and_every_file_is_mounted(chart, values):
    pod = pod_of(chart, values)
    member = pod["containers"][0]
    flags = [flag.replace("$(POD_NAME)", "etcd-0") for flag in member["args"]]
    assert "etcd Version" in run(f"{BIN}/engram", *flags, "--version")
    assert "to" not in values.get("restore", {}) or {f"--engram-restore={values['restore']['to']}", f"--engram-undo-until={TIME}"} <= set(flags)
    assert {mount["name"] for mount in member["volumeMounts"]} == {"data", *(volume["name"] for volume in pod["volumes"])}
    paths = [text for text in [flag.partition("=")[2] for flag in flags] + [variable.get("value", "") for variable in member["env"]] if text.startswith("/")]
    assert [path for path in paths if not any(path.startswith(f"{mount['mountPath']}/") for mount in member["volumeMounts"])] == []


def test_the_chart_knows_the_servers_flags():
    shown = subprocess.run([f"{BIN}/engram", "--help"], capture_output=True, text=True, check=True).stdout
    assert (ROOT / "deploy/chart/flags.txt").read_text().split() == sorted(set(re.findall(r"^  --([a-z0-9-]+)", shown, re.M)))


def test_no_flag_of_the_chart_can_be_overridden(chart):
    own = [flag.removeprefix("--").partition("=")[0] for flag in pod_of(chart, EVERYTHING)["containers"][0]["args"]]
    assert len(own) > 15
    assert [flag for flag in own if f"flags.{flag}: " not in template(chart, {"flags": {flag: "x"}}).stderr] == []
    further = pod_of(chart, {"flags": {"quota-backend-bytes": 8 << 30, "enable-pprof": False, "auto-compaction-retention": "1h"}})["containers"][0]["args"]
    assert further[-3:] == ["--auto-compaction-retention=1h", "--enable-pprof=false", "--quota-backend-bytes=8589934592"]


def test_the_member_has_what_the_keeper_has_and_does_not_depend_on_its_readiness(chart):
    pod = pod_of(chart, EVERYTHING)
    (member,), (keeper,) = pod["containers"], pod["initContainers"]
    assert keeper["restartPolicy"] == "Always", "the keeper must outlast the member's last write"
    assert all(member[key] == keeper[key] for key in ("image", "env", "volumeMounts", "securityContext"))
    assert member["securityContext"]["readOnlyRootFilesystem"] and not {"readinessProbe", "startupProbe"} & set(keeper)


def test_the_certificate_names_the_pods_and_is_the_one_that_they_mount(chart):
    objects = render(chart, EVERYTHING)
    certificate, pod = objects["Certificate", "etcd"]["spec"], objects["StatefulSet", "etcd"]["spec"]["template"]["spec"]
    assert {"*.etcd-headless.shop.svc.cluster.local", "etcd.shop.svc", "localhost"} <= set(certificate["dnsNames"])
    assert certificate["secretName"] in [volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume]


@pytest.mark.parametrize("backups", [{}, BACKUPS], ids=["server", "keeper"])
def test_the_alerts_are_ours_and_get_their_jobs(chart, backups):
    objects = render(chart, {"monitoring": EVERYTHING["monitoring"], **backups})
    texts = [(ROOT / "deploy" / name).read_text() for name in ["alerts/engram.rules.yaml", *(["keeper/alerts.yaml"] if backups else [])]]
    rules, monitor = objects["PrometheusRule", "etcd"], objects["ServiceMonitor", "etcd"]
    assert rules["spec"]["groups"] == [group for text in texts for group in yaml.safe_load(text)["groups"]]
    assert rules["metadata"]["labels"]["release"] == monitor["metadata"]["labels"]["release"] == "prometheus"
    endpoints = monitor["spec"]["endpoints"]
    assert {endpoint["relabelings"][0]["replacement"] for endpoint in endpoints} == set(re.findall(r'job="([\w-]+)"', "".join(texts)))
    assert {endpoint["port"] for endpoint in endpoints} <= {port["name"] for port in objects["Service", "etcd-headless"]["spec"]["ports"]}


@pytest.mark.parametrize(("values", "reason"), [
    ({"replicaCount": 3}, "replicaCount"),
    ({"auth": {"rootPassword": "x"}}, "rootPassword"),
    ({"auth": None}, "auth"),
    ({"replicas": -1}, "replicas"),
    ({"replicas": 10}, "replicas"),
    ({"user": 0}, "user"),
    ({"storage": {"size": "8"}}, "size"),
    ({"storage": {"mountPath": "/tmp/data"}}, "the pod needs /tmp/data"),
    ({"storage": {"claim": "engram-tmp"}}, "another volume"),
    ({"name": "1st"}, "with a letter first"),
    ({"name": "e" * 53}, "at most 52"),
    ({"auth": {"key": "etcd-root-password"}}, "auth would be off"),
    ({"tls": {"secret": "a", "issuerRef": {"name": "b"}}}, "set only one"),
    ({"tls": {"issuerRef": {"kind": "Issuer"}}}, "names no issuer"),
    ({**BACKUPS, "image": {"repository": "example.com/engram-server/etcd"}}, "backups need the keeper"),
    ({"restore": {"to": TIME}}, "set backups.secret"),
    ({"restore": {"to": 7}}, "set backups.secret"),
    ({**BACKUPS, "restore": {"to": "yesterday"}}, "give latest, never"),
    ({**BACKUPS, "restore": {"to": "2027-02-30T00:00:00Z"}}, "no time of the calendar"),
    ({**BACKUPS, "restore": {"to": TIME}}, "Set restore.undoUntil"),
    ({**BACKUPS, "restore": {"to": 7, "undoUntil": "now"}}, "give a time such as"),
    ({**BACKUPS, "restore": {"to": 7, "undoUntil": "9999-01-01T00:00:00Z"}}, "in this century"),
    ({**BACKUPS, "restore": {"to": 7, "undoUntil": "2099-01-01T00:00:00Z"}}, "in the future"),
    ({**BACKUPS, "restore": {"to": TIME, "undoUntil": "2026-08-10T15:00:00+01:00"}}, "before restore.to"),
    ({"restore": {"file": "a.db"}}, "needs both"),
    ({"restore": {"volume": SNAPSHOT["volume"]}}, "needs both"),
    ({"restore": {**SNAPSHOT, "to": "never"}}, "set only one"),
    ({"restore": {**SNAPSHOT, "file": "../a.db"}}, "a path within"),
    ({"flags": {"auto-compaction-retension": "1h"}}, "no such flag"),
    ({"flags": {"--name": "x"}}, "without dashes"),
    ({"flags": {"name=x --a": "x"}}, "no flag's name"),
    ({"flags": {"initial-cluster-state": "new"}}, "decide that flag"),
    ({"flags": {"force-new-cluster": True}}, "decide that flag"),
    ({"flags": {"config-file": "/a"}}, "decide that flag"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_wrong_values_fail_with_the_reason(chart, values, reason):
    done = template(chart, values)
    assert done.returncode != 0 and reason in done.stderr, done.stderr


def test_the_manual_has_every_value_and_its_examples_render(chart):
    page, values = (ROOT / "docs/helm.md").read_text(), yaml.safe_load((SOURCE / "values.yaml").read_text())
    names = [name for key, value in values.items()
             for name in ([f"{key}.{part}" for part in value] if value and isinstance(value, dict) and key != "resources" else [key])]
    assert [name for name in names if f"`{name}`" not in page] == []
    examples = re.findall(r"```yaml\n(.*?) *```", page, re.S)
    assert examples and all(render(chart, yaml.safe_load(example)) for example in examples)
