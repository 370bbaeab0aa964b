"""The past in the browser: an object's versions, earlier timelines, gaps, and the times that one chooses."""
import json
import re
import shlex
import time
import urllib.parse
from datetime import datetime

import pytest
from browser import TOKEN, add_dashboard, chromium, follow, screenshot, settled, tab, watched_page
from generated_history import Workload, deployment, kube_object, secret
from rig import ENGRAM, OK, b64, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.browser]

WEB = "/registry/deployments/shop/web"
HOSTILE = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture
def site(new_rig, browser, cleanup):
    """A member with a keeper that is not started yet, and `show`, which opens a page of its dashboard."""
    r = new_rig("engram", segment=1)
    url = add_dashboard(r.keeper)
    r.workload = Workload(r.client, 1)
    r.page = cleanup.enter_context(watched_page(browser, url, failing_requests=True))[0]

    def show(name, **parameters):
        r.page.goto("about:blank")
        r.page.goto(f"{url}?token={TOKEN}#/prod/{name}?{urllib.parse.urlencode(parameters)}")
        return settled(r.page, name or "overview")
    r.show = show
    return r


def runs(keeper, command):
    run = keeper.plain(*shlex.split(command)[1:])
    assert run.code == OK, run
    return run.out


def ask(page, typed):
    page.get_by_label("Time or revision").fill(typed)
    page.keyboard.press("Enter")
    wait_for("the answer", lambda: page.locator("[aria-busy]").count() == 0)
    return page.locator("main").inner_text()


def managed(release, manager, ready=3):
    key, value = deployment("shop", "web", release, ready)
    made = json.loads(value)
    made["metadata"]["managedFields"] = [{"manager": manager, "operation": "Update", "time": f"2026-01-01T00:00:0{release}Z"}]
    return key, json.dumps(made).encode()


def test_an_object_is_shown_as_it_was_with_who_changed_it(site):
    page, keeper, write = site.page, site.keeper, site.workload.write
    write([managed(0, "helm"), secret("shop", "db", "hunter2"), ("/plain", b"hunter2")])
    oldest = write([managed(1, "helm"), secret("shop", "db", "hunter3")])
    site.client.compact(site.client.put("/a", ""))
    keeper.start()
    keeper.archived(site.client.put("/a", ""))
    text = site.show("object", key=WEB)
    assert "image: web:1.1" in text and "kind: Deployment" in text and "Revert" not in text
    assert "password: (hidden)" in site.show("object", key="/registry/secrets/shop/db", at="latest") and b64("hunter") not in page.content()
    assert "Whole object" not in site.show("object", key="/plain") and "hunter" not in page.content()

    second = write([managed(2, HOSTILE)])
    for ready in range(11):
        write([managed(2, HOSTILE, ready + 10)])
    keeper.archived(write([managed(3, "kubectl-edit", 20)]))
    text = wait_for("the last change", lambda: "kubectl-edit" in (shown := site.show("object", key=WEB)) and shown)
    items = page.get_by_role("region", name="Versions").locator("> ol > li")
    assert items.count() == 4 and items.nth(1).inner_text().startswith("11 status updates") and "readyReplicas 1" not in text
    assert f"by {HOSTILE}" in items.nth(2).inner_text() and page.locator("main img").count() == 0
    items.nth(1).locator("summary").click()
    items.nth(1).locator("li").nth(10).wait_for()
    items.nth(1).locator("summary").first.click()

    ask(page, str(second))
    assert page.get_by_role("region", name="As it was").locator("pre").inner_text().strip() == keeper.ok(
        "get", "deploy/web", "-n", "shop", "--at", str(second)).out.strip()
    items.first.get_by_text("Compare").click()
    items.first.get_by_label("The other version").select_option(label=items.first.locator("option").last.inner_text())
    items.first.get_by_text(f"From revision {oldest} ").wait_for()
    assert re.search(r"^- .*web:1.1\n\+ .*web:1.3$", items.first.locator("pre").last.inner_text(), re.M)
    items.first.get_by_text("Revert only this change").click()
    items.first.get_by_text("image web:1.3 -> web:1.2").wait_for()
    settled(page, "object-compared")
    for command in page.locator(".command code").all_text_contents():
        runs(keeper, command)


def test_every_version_is_reached_without_losing_the_place(site):
    page = site.page
    site.keeper.start()
    revisions = [site.workload.write([kube_object("ConfigMap", "shop", "busy", data={"n": str(n)})]) for n in range(830)]
    site.keeper.archived(revisions[-1])
    wait_for("the last change", lambda: f"revision {revisions[-1]}," in site.show("object", key="/registry/configmaps/shop/busy"))
    while (older := page.locator("button", has_text="Show older versions")).count() > 0:
        older.click()
        wait_for("older versions", lambda: page.locator("[aria-busy]").count() == 0)
        assert page.evaluate("() => scrollY") > 1000
    text = page.locator("main").inner_text()
    assert [int(one) for one in re.findall(r"revision (\d+),", text)] == revisions[::-1] and "no older version" in text


def test_a_gap_hides_no_deletion_and_offers_times_that_work(site):
    page, keeper, workload = site.page, site.keeper, site.workload
    workload.create_namespace("shop", ["web"])
    workload.create_namespace("pay", list("abcd"))
    keeper.start()
    keeper.archived(before := workload.release(("pay", "a")))
    keeper.stop()
    workload.delete_namespace("shop")
    site.client.put("/a", "")
    site.client.compact(site.client.put("/a", ""))
    keeper.start()
    wait_for("the snapshot after the gap", lambda: len(keeper.living()["windows"]) == 2)

    assert "service/web -n shop" in site.show("search", text="svc web")
    assert "Deleted" in site.show("search", text="ns shop")
    text = follow(page, page.get_by_role("link", name="namespace/shop"), "deleted-in-a-gap")
    assert re.search(r"between 20\S+ \S+ and 20\S+ \S+\s+deleted", text), text
    command = page.locator(".command code").first.text_content()
    assert f"namespace/shop --at {before}" in command and "deployment/web" in runs(keeper, f"{command} --list")

    site.show("")
    page.get_by_role("button", name="24 h").click()
    page.locator(".lane .gap").click(position={"x": 5, "y": 5})
    refusal = page.get_by_role("alert").inner_text()
    screenshot(page, "time-in-a-gap")
    chosen, (gap,) = page.get_by_label("Time or revision").input_value(), keeper.living()["holes"]
    assert datetime.fromisoformat(gap["from"]) <= datetime.fromisoformat(chosen) <= datetime.fromisoformat(gap["to"])
    assert re.match(r"20\S+( \S+)? is in a gap", refusal), refusal
    offered = re.findall(r"(?<=revision )\d+|(?<=\()20[^)]*Z", refusal)
    assert len(offered) >= 3 and offered[0] == str(before), refusal
    for one in offered:
        assert "engram-keeper restore prod" in ask(page, one), one


def test_an_earlier_timeline_is_searched_and_does_not_stick(site):
    page, keeper = site.page, site.keeper
    site.workload.create_namespace("shop", ["web"])
    keeper.start()
    for _ in range(20):
        last = site.workload.release()
    keeper.archived(last)
    earlier = keeper.living()["windows"][-1]["to"]
    site.member.wipe()
    site.member.start().client().put("/new", "")
    wait_for("a snapshot of the new timeline", lambda: len(keeper.windows()) == 2 and keeper.living()["windows"], seconds=120)

    assert "Only in an earlier timeline" in wait_for("the new timeline", lambda: "Current" in (text := site.show("search", text="deployment web")) and text)
    assert "image web:1.59 -> web:1.60" in follow(page, page.get_by_role("link", name="deployment/web -n shop"), "earlier-timeline")
    assert "It is gone" in page.locator("main").inner_text() and "It is gone" not in site.show("object", key="/new")
    assert re.search("It is gone.*Before a break in history", site.show("object", key=WEB), re.S)
    assert "deployment/web" in runs(keeper, page.locator(".command code").first.text_content())

    assert re.search(r"Break in history: the backups go from revision \d+ .*image web:1\.", site.show("changes"), re.S)
    assert "--timeline" in page.locator(".command code").first.text_content()

    follow(page, tab(page, "Backups"), "backups-of-two-timelines")
    follow(page, page.get_by_role("group", name="Snapshots").get_by_role("link").first, "newest-snapshot")
    assert f"--to {last} " in ask(page, earlier)
    page.get_by_text("What to do").click()
    screenshot(page, "break-in-history")
    labels = page.locator(".banner.bad h3 + .command").all_inner_texts()
    assert ["restore" in labels[0], "accept" in labels[1]] == [True, True]


def test_the_time_that_was_chosen_counts(site):
    page = site.page
    site.keeper.start()
    site.keeper.archived(site.client.put("/a", ""))
    written = time.time()
    wait_for("a quiet while", lambda: time.time() > written + 4)

    site.show("")
    chosen = int(written) + 3
    assert "engram-keeper restore prod" in ask(page, time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(chosen)))
    assert page.locator(".lane .picked").count() == 1
    around = urllib.parse.parse_qs(page.get_by_role("link", name="See what changed").get_attribute("href").split("?")[1])
    assert datetime.fromisoformat(around["since"][0]).timestamp() == chosen - 300

    page.get_by_role("button", name="24 h").click()
    lane, shown = page.locator(".lane").bounding_box(), page.locator(".readout").inner_text()
    page.mouse.move(lane["x"] + lane["width"] * 0.8, lane["y"] + 25)
    page.mouse.down()
    page.mouse.move(lane["x"] + lane["width"] * 0.99, lane["y"] + 25)
    page.mouse.up()
    assert page.locator(".readout").inner_text() != shown and not page.get_by_label("Time or revision").input_value().endswith("Z")

    site.show("changes")
    for since, until, said in (("soon", "", "“From” invalid time"), ("1m", "2m", "is after “To”")):
        page.get_by_label("From").fill(since)
        page.get_by_label("To", exact=True).fill(until)
        page.get_by_role("button", name="Show").click()
        assert "--" not in page.get_by_role("alert").filter(has_text=said).inner_text()


def test_a_drill_has_its_rpo_and_no_link_once_it_is_pruned(site):
    keeper = site.keeper
    keeper.configure(cluster_more="retention: {every: never, window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}", segment=0)
    for _ in range(2):
        site.client.put("/a", "")
        keeper.ok("backup")
        keeper.ok("drill", "run", "--server", ENGRAM)
    keeper.ok("prune", "--shorten", "--yes")
    keeper.start()
    site.show("drills")
    rows = site.page.get_by_role("group", name="Drills").locator("tbody tr")
    rows.first.locator("[data-label=RPO]", has_text=re.compile(r"\d s$")).wait_for()
    assert "(pruned)" in rows.last.inner_text() and [row.get_by_role("link").count() for row in (rows.first, rows.last)] == [1, 0]
