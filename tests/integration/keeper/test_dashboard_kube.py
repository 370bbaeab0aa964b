"""The dashboard on objects that a real kube-apiserver wrote. Its commands run as they are shown, with --yes added."""
import json
import os
import shlex

import pytest
from browser import TOKEN, add_dashboard, chromium, follow, settled, watched_page
from rig import OK, b64, wait_for

pytestmark = pytest.mark.slow


def test_the_pages_commands_revert_a_change_and_undelete_a_secret(member, keeper, api_server):
    kubectl = api_server.kubectl
    keeper.configure(env={**os.environ, "KUBECONFIG": api_server.kubeconfig}, segment=1)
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
