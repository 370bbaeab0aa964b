"""Chromium walks every page of the dashboard for three clusters: one healthy, one with a gap, one at risk.

With ENGRAM_SCREENSHOTS=FOLDER it also saves each page in light, dark and phone width."""
import json
import re

import pytest
from browser import LOOKS, chromium, follow, settled, tab, watched_page
from engram_testing import scratch
from generated_history import Fleet, kube_object
from rig import UNPROVEN, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.browser]

HOSTILE = "<img src=x onerror=alert(1)>\x1b\u202e'\"&"

RECOVERY = {
    "cluster": "healthy", "action": "restore", "token": "0123abcd", "by": "root@node2", "began": "2026-08-10T02:14:06Z", "passed": True,
    "rto_seconds": 52.3, "kubelet_seconds": 41.0, "rpo_seconds": 0.8, "revision": 48211, "source": "store disk", "lost": "nothing that was archived",
    "members": [{"name": name, "host": "root@10.0.0.1", "found": "it has no data", "treatment": "restore"} for name in ("node1", HOSTILE)],
    "steps": [{"name": "Stop the members", "seconds": 12.4, "passed": True, "text": ""}],
    "checks": [{"name": "API servers", "seconds": 0.4, "passed": True, "text": "3 of 3 are ready"}]}


def make_fleet(fleet):
    fleet.generate(days=2, steps=240, changes_per_step=40, snapshots=6, drills=3, gap_in="with-gap")
    workload = fleet.workloads["healthy"]
    workload.write([kube_object("ConfigMap", "pay", HOSTILE, data={HOSTILE: "</pre><script>alert(1)</script>"})])
    workload.release(("pay", "api"))
    workload.delete_namespace("shop")
    fleet.settle()
    fleet.fails(UNPROVEN, "drill", "run", "at-risk", "--server", "/bin/false")
    wait_for("the alarm", lambda: [one["objects"] for one in fleet.json("status", "healthy")[0]["mass_deletions"]] == [43])
    # The RPO that counts as protected follows the interval, and a busy machine needs some slack.
    fleet.stop()
    fleet.configure(segment=120)
    report = fleet.state_dir / "healthy=recoveries/20260810T021406Z-0123abcd.json"
    report.parent.mkdir()
    report.write_text(json.dumps(RECOVERY))
    fleet.start()
    wait_for("the daemon to record the recovery", lambda: not report.exists())
    wait_for("protection", lambda: [one["protected"] for one in fleet.json("status")] == [True, True, False], seconds=120)


def walk(page, fleet, look, clusters):
    page.goto(f"{fleet.url}?token={fleet.token}")
    text = settled(page, f"{look}-fleet")
    assert fleet.token not in page.url
    assert page.locator("h1").inner_text() == "at-risk is at risk"
    assert "The last drill failed." in text and not re.search(r"--[a-z]|[0-9a-f]{16}", text)
    for action in ("What to do", "How to undo"):
        page.get_by_text(action).click()
    text = settled(page, f"{look}-fleet-opened")
    assert "engram-keeper undelete healthy namespace/shop" in text and "engram-keeper drill run at-risk" in text
    assert [page.get_by_role("region", name=name).locator(".days .gap").count() > 0 for name in ("healthy", "with-gap")] == [False, True]

    for cluster in clusters:
        text = follow(page, page.locator("h2").get_by_role("link", name=cluster), f"{look}-{cluster}-timeline")
        assert f"{cluster} is {'at risk' if cluster == 'at-risk' else 'protected'}" in text and "Engram 0." in text
        lane = page.locator(".lane").bounding_box()
        assert look == "phone" or lane["y"] + lane["height"] < 600, "the timeline is not on the first screen"
        assert page.locator(".chart.short .dygraph-axis-label-y").count() == 6
        page.get_by_text("Size over time").click()
        page.get_by_role("group", name="Sizes").get_by_text("deployments").wait_for()
        assert "Leader" in page.get_by_role("group", name="Members").inner_text() and "Snapshot" in page.get_by_role("group", name="Jobs").inner_text()
        assert page.locator(".lane .gap").count() == (cluster == "with-gap")
        page.locator(".chart.short").first.click(position={"x": 120, "y": 50})
        page.get_by_text(f"engram-keeper restore {cluster}").wait_for()
        settled(page, f"{look}-{cluster}-plan")

        text = follow(page, tab(page, "Changes"), f"{look}-{cluster}-changes")
        assert ("namespace/shop and 42 objects" in text) == (cluster == "healthy")
        if cluster == "healthy":
            look_into_changes(page, look)
            look_into_backups_and_search(page, look)
        text = follow(page, tab(page, "Drills"), f"{look}-{cluster}-drills")
        assert ("failed" in page.locator("h1").inner_text()) == (cluster == "at-risk") and "Report of" in text
        text = follow(page, tab(page, "Recoveries"), f"{look}-{cluster}-recoveries")
        assert ("nothing that was archived" in text) == (cluster == "healthy") and f"engram-keeper recover {cluster} --check" in text
        follow(page, tab(page, "Fleet"), f"{look}-fleet")


def look_into_changes(page, look):
    assert [text.split(",")[0] for text in page.get_by_label("Timeline").locator("option").all_inner_texts()] == ["All", "Current"]
    page.get_by_text("Undelete plan").first.click()
    page.locator("details").get_by_text("6 Secrets").wait_for()
    settled(page, f"{look}-undelete")
    text = follow(page, page.get_by_role("link", name="deployment/api -n pay").first, f"{look}-history")
    assert re.search(r"^\+ .*image: api:1\.\d+", text, re.M)
    assert all("image: api:" in diff for diff in page.locator("details[open]").all_inner_texts())
    page.go_back()
    text = follow(page, page.get_by_role("link", name="<img src=x"), f"{look}-hostile")
    assert "<script>alert(1)</script>" in text and "\u202e" not in text and "\x1b" not in text
    assert page.locator("main img, main script").count() == 0


def look_into_backups_and_search(page, look):
    follow(page, tab(page, "Backups"), f"{look}-backups")
    assert "engram-keeper restore healthy" in follow(page, page.get_by_role("group", name="Snapshots").get_by_role("link").first, f"{look}-snapshot")
    follow(page, tab(page, "Search"), f"{look}-search")
    page.get_by_label("Name").fill("web shop")
    assert "Deleted" in follow(page, page.get_by_role("button", name="Search"), f"{look}-matches")
    assert "engram-keeper undelete" in follow(page, page.get_by_role("link", name="deployment/web -n shop"), f"{look}-found")


def use_the_keyboard(page, fleet, problems):
    page.goto(f"{fleet.url}#/healthy/")
    page.get_by_label("Token").wait_for()
    page.wait_for_load_state()
    assert ["401" in problem for problem in problems] == [True]
    problems.clear()
    page.get_by_label("Token").press_sequentially(fleet.token)
    page.keyboard.press("Enter")
    page.locator(".readout").wait_for()
    assert page.url == f"{fleet.url}#/healthy/"
    settled(page, "keyboard")

    before = page.locator(".readout").inner_text()
    for wanted, keys in (("[aria-label='Zoom in']", ""), ("input[name=at]", "1h ago")):
        for _ in range(40):
            if page.evaluate("(selector) => document.activeElement.matches(selector)", wanted):
                break
            page.keyboard.press("Tab")
        page.keyboard.type(keys)
        page.keyboard.press("Enter")
    assert page.locator(".readout").inner_text() != before
    page.get_by_text("engram-keeper plan healthy").wait_for()


def test_every_page_of_three_clusters():
    with chromium() as browser, scratch() as folder, Fleet(folder, ["healthy", "with-gap", "at-risk"]) as fleet:
        make_fleet(fleet)
        for look in LOOKS:
            with watched_page(browser, fleet.url, look) as (page, _):
                walk(page, fleet, look, fleet.members if look == "light" else ["healthy"])
        with watched_page(browser, fleet.url, "light") as (page, problems):
            use_the_keyboard(page, fleet, problems)
