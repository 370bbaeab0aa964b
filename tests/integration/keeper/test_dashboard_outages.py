"""No page shows a verdict that it could not renew, nor what is unknown as a fact."""
import os
import re
import shutil
import signal
import subprocess
import threading

import pytest
from browser import TOKEN, add_dashboard, chromium, screenshot, settled, watched_page
from generated_history import Workload
from rig import ENGRAM, KEEPER, spawn, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.browser]

# What each page says only while all is well.
CLAIMS = {
    "": ["prod is protected", "✓ Protected", "store0 ok"],
    "prod/": ["prod is protected", "store0 ok", "✓ Healthy", "✓ OK", "Restorable", "no gaps"],
    "prod/backups": ["Backups of prod", "store0"],
    "prod/drills": ["The last drill restored", "✓ Passed"],
    "prod/recoveries": ["The stores record no recovery"]}


@pytest.fixture(scope="module")
def browser():
    with chromium() as launched:
        yield launched


class Tab:
    """A page whose clock the test moves."""

    def __init__(self, page, address):
        self.page, self.waiting = page, set()
        page.on("request", lambda request: self.waiting.add(request))
        for end in ("requestfinished", "requestfailed"):
            page.on(end, lambda request: self.waiting.discard(request))
        page.clock.install()
        page.goto(address)

    def text(self):
        return self.page.locator("main").inner_text()

    def until(self, what, test, hangs=False):
        """Its text, once that passes the test. Unless the keeper `hangs`, no time is skipped while a request is under way."""
        def passes():
            if test(text := self.text()):
                return text
            self.page.wait_for_timeout(300)
            if hangs or not self.waiting:
                self.page.clock.fast_forward(10_000)
            return None
        try:
            return wait_for(what, passes, seconds=120)
        except AssertionError:
            print(self.text())
            raise

    def shows(self, *texts, **options):
        return self.until(f"all of {texts}", lambda text: all(one in text for one in texts), **options)

    def withdraws(self, *texts, **options):
        return self.until(f"none of {texts}", lambda text: not any(one in text for one in texts), **options)


@pytest.fixture
def open_tab(browser, cleanup):
    def make(url, page, token=TOKEN):
        return Tab(cleanup.enter_context(watched_page(browser, url, failing_requests=True))[0], f"{url}?token={token}#/{page}")
    return make


@pytest.fixture
def site(new_rig):
    """A protected cluster with a passed drill and a mass deletion."""
    r = new_rig("engram", segment=2, cluster_more=f"drill: {{every: never, server: {ENGRAM}}}")
    r.url = add_dashboard(r.keeper)
    workload = Workload(r.client, 1)
    workload.create_namespace("shop", list("abcdef"))
    workload.create_namespace("pay", list("abcdefghij"))
    r.keeper.start()
    r.keeper.archived(workload.delete_namespace("shop")[1])
    r.keeper.ok("drill", "run")
    return r


def test_every_page_follows_the_store_and_the_daemon(site, open_tab):
    keeper = site.keeper
    tabs = {page: open_tab(site.url, page) for page in CLAIMS}
    changes = open_tab(site.url, "prod/changes")

    def all_is_well():
        for page, claims in CLAIMS.items():
            tabs[page].shows(*claims)
        changes.until("the changes", lambda text: "namespace/shop" in text and "what was known" not in text)

    def nothing_is_claimed(**options):
        for page, claims in CLAIMS.items():
            tabs[page].withdraws(*(claim for claim in claims if claim != "store0"), **options)
        changes.shows("This page shows what was known at", "engram-keeper undelete", **options)

    all_is_well()
    tabs["prod/"].shows("Mass deletion")
    away = keeper.store().rename(keeper.folder / "away")
    nothing_is_claimed()
    for page in ("", "prod/"):
        text = tabs[page].shows("prod is at risk", "It is unknown whether there was a mass deletion")
        assert "No drill yet" not in text and re.search(r"RPO now\s+Unknown.*last drill\s+Unknown", text, re.S), text
    screenshot(tabs["prod/"].page, "store-gone")
    late, late_changes = open_tab(site.url, "prod/"), open_tab(site.url, "prod/changes")
    late.shows("prod is at risk")
    late_changes.page.get_by_role("alert").wait_for()
    away.rename(keeper.store())
    all_is_well()
    late.shows(*CLAIMS["prod/"])
    late_changes.shows("namespace/shop")
    for tab in (late, late_changes):
        tab.page.close()

    keeper.daemon.send_signal(signal.SIGSTOP)
    nothing_is_claimed(hangs=True)
    for page in ("", "prod/"):
        tabs[page].shows("The state of prod is unknown", "keeper has not responded since")
    screenshot(tabs["prod/"].page, "keeper-frozen")
    keeper.daemon.send_signal(signal.SIGCONT)
    all_is_well()

    keeper.stop()
    nothing_is_claimed()
    keeper.start()
    all_is_well()


def test_a_store_that_hangs_is_named(member, keeper, s3, open_tab, cleanup):
    credentials = {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
    keeper.configure(stores=[{"name": "bucket", "type": "s3", "endpoint": s3.url, "bucket": "backups"}], env={**os.environ, **credentials}, segment=2)
    url = add_dashboard(keeper)
    keeper.start()
    tab = open_tab(url, "prod/")
    tab.shows("prod is protected", "Restorable")

    healed = threading.Event()
    cleanup.callback(healed.set)
    s3.quirk = lambda request: None if healed.wait() else None
    text = tab.withdraws("is protected", "bucket ok", "Restorable", "✓ OK")
    assert re.search(r"A store has not responded for .* \(bucket\)", text) and "keeper has not responded" not in text, text
    healed.set()
    tab.shows("prod is protected", "Restorable")


def test_without_a_configuration_what_was_not_asked_is_unknown(site, open_tab, cleanup, tmp_path):
    keeper = site.keeper
    (tmp_path / "kit").touch(0o600)
    (tmp_path / "kit").write_text(f"# BEGIN ENGRAM RECOVERY KIT\n# cluster: prod\n# store: {keeper.store()}\n# signer: {keeper.signer}\n"
                                  f"{keeper.recovery.read_text().splitlines()[-1]}\n# END ENGRAM RECOVERY KIT\n")
    ui = spawn([KEEPER, "ui", "--kit", str(tmp_path / "kit")], stdout=subprocess.PIPE, text=True, env={**os.environ, "TMPDIR": str(tmp_path)})
    cleanup.callback(lambda: (ui.kill(), ui.communicate()))
    url, token = next(found for line in ui.stdout if (found := re.search(r"(http://\S+)\?token=(\S+)", line))).groups()

    tab = open_tab(url, "prod/", token)  # with the verdict that the keeper has recorded
    tab.shows("prod is protected", "It is unknown whether there was a mass deletion")
    text = settled(tab.page, "kit")
    assert not re.search(r"at risk|--endpoints|\bOff\b|Not yet|Overdue", text) and re.search(r"Next snapshot\s+Unknown", text), text
    assert re.search(r"Retention\s+Unknown", text) and re.search(r"Drill\s+✓ OK", text), text
    fleet = open_tab(url, "", token)
    for shown in (text, fleet.shows("prod is protected")):
        assert "As the keepers reported at" in shown and "RPO as reported" in shown and not re.search("Checked|RPO now", shown), shown

    keeper.stop()
    shutil.rmtree(keeper.store() / "prod=verdicts")  # as if only `backup` had run
    tab.shows("No fault was found in the backups of prod", "The cluster itself was not asked")
    assert not re.search(r"at risk|protected|--endpoints|\bOff\b|Not yet|Overdue", text := settled(tab.page, "kit-without-verdicts")), text
    assert "protected" not in fleet.shows("No fault was found in the backups of prod", "Backups only").lower()


def test_a_damaged_store_has_one_state(site, open_tab):
    keeper = site.keeper
    tab = open_tab(site.url, "prod/")
    tab.shows("store0 ok")
    keeper.objects(kind="fulls")[0].unlink()
    tab.shows("store0 damaged", "prod is at risk")
    assert "store0 damaged" in keeper.ok("status").out


def test_a_snapshot_that_cannot_be_taken_is_not_ok(site, open_tab):
    keeper = site.keeper
    keeper.stop()
    keeper.configure(full="10s")
    keeper.start()
    tab = open_tab(site.url, "prod/")
    tab.until("a good snapshot", lambda text: re.search(r"Snapshot\s+✓ OK", text))
    site.member.kill()
    tab.until("the late snapshot", lambda text: re.search(r"Snapshot\s+Overdue", text) and "prod is at risk" in text)
