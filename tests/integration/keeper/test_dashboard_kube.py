"""The dashboard with real parts: kube-apiserver, an S3 server and `recover`. Its commands run as they are shown, with --yes added."""
import json
import shlex

import pytest
from browser import TOKEN, add_dashboard, chromium, follow, settled, ui, watched_page
from bucket_rig import isolated_environment
from harness.ssh_hosts import Plane
from rig import OK, b64, wait_for
from test_recover import hold
from versitygw import Versitygw

pytestmark = pytest.mark.slow


def test_the_pages_commands_revert_a_change_and_undelete_a_secret(member, keeper, api_server, tmp_path, cleanup):
    kubectl = api_server.kubectl
    s3 = Versitygw(tmp_path / "s3").start()
    cleanup.callback(s3.stop)
    keeper.configure(env={**isolated_environment(tmp_path), "KUBECONFIG": str(api_server.kubeconfig)}, segment=1, stores=[s3.store()])
    url = add_dashboard(keeper)
    keeper.start()
    kubectl("create", "deployment", "web", "--image=web:1")
    kubectl("set", "image", "deploy/web", "web=web:2")
    kubectl("scale", "deploy/web", "--replicas=4")
    kubectl("create", "secret", "generic", "db", "--from-literal=password=hunter2")
    kubectl("delete", "secret/db")
    keeper.archived(int(member.put("/last", "")["header"]["revision"]))

    def carry_out(command):
        run = keeper.plain(*shlex.split(command.text_content())[1:], "--yes")
        assert run.code == OK, run

    with chromium() as browser, watched_page(browser, url) as (page, _):
        def find(text, name):
            page.goto(f"{url}?token={TOKEN}#/prod/search?text={text}")
            settled(page, "real-search")
            return follow(page, page.get_by_role("link", name=name), f"real-{text.split('+')[0]}")

        wait_for("the deletion", lambda: "deleted" in find("secret+db", "secret/db -n default").split("hidden.")[1])
        assert "password: (hidden)" in page.content() and b64("hunter2") not in page.content()
        carry_out(page.locator(".command code").first)
        assert json.loads(kubectl("get", "secret/db", "-o", "json"))["data"] == {"password": b64("hunter2")}

        assert "image web:1 -> web:2 by kubectl-set" in find("deploy+web", "deployment/web -n default")
        change = page.locator("li", has_text="by kubectl-set")
        change.get_by_text("Revert only this change").click()
        carry_out(change.locator(".command code", has_text="--change"))
        spec = json.loads(kubectl("get", "deploy/web", "-o", "json"))["spec"]
        assert (spec["template"]["spec"]["containers"][0]["image"], spec["replicas"]) == ("web:1", 4)


def test_the_report_of_a_real_recovery_that_lost_nothing(tmp_path, cleanup):
    plane = cleanup.enter_context(Plane(tmp_path / "plane")).create(names=("m1",))
    revision = plane.put("/backed-up")
    plane.back_up()
    (host,) = plane.members
    hold(host)
    host.sh(f"rm -r {host.data_dir}/member")
    plane.recover()
    host.sh("systemctl start engram-keeper")  # which signs the report
    wait_for("the report", plane.reports)

    source = (f"--store={plane.folder}/store", f"--identity={plane.keys.recovery}", f"--trusted-signer={plane.keys.signer}")
    with ui(*source) as (url, token), chromium() as browser, watched_page(browser, url) as (page, _):
        page.goto(f"{url}?token={token}#/prod/recoveries")
        text = settled(page, "real-recovery")
    assert "The last completed restore of prod passed its checks" in text and f"Revision\n{revision}\n" in text and "RPO\nNo known loss" in text
    assert text.count("Restored") == 1
