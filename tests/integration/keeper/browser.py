"""Chromium, for the tests of the dashboard. With ENGRAM_SCREENSHOTS=FOLDER they save what they see."""
import contextlib
import os
import re
import shutil
import subprocess

import pytest
from rig import KEEPER, free_port, spawn, wait_for

TOKEN = "0123456789abcdef" * 2
LOOKS = {"light": {"viewport": {"width": 1200, "height": 900}}, "dark": {"viewport": {"width": 1200, "height": 900}, "color_scheme": "dark"},
         "phone": {"viewport": {"width": 375, "height": 740}, "has_touch": True}}


@contextlib.contextmanager
def chromium():
    playwright = pytest.importorskip("playwright.sync_api")
    if not (program := shutil.which("chromium")):
        pytest.skip("no chromium")
    flags = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run", "--disable-gpu"]
    with playwright.sync_playwright() as driver, driver.chromium.launch(executable_path=program, args=flags) as browser:
        yield browser


def add_dashboard(keeper):
    """Gives the daemon a dashboard with TOKEN from its next start on, and returns its URL."""
    port, token_file = free_port(), keeper.folder / "token"
    token_file.touch(0o600)
    token_file.write_text(TOKEN)
    keeper.configure(more=f"{keeper.more}\ndashboard: {{listen: '127.0.0.1:{port}', token_file: {token_file}}}")
    return f"http://127.0.0.1:{port}/"


@contextlib.contextmanager
def ui(*flags):
    """The URL and the token of a running `engram-keeper ui`."""
    with spawn([KEEPER, "ui", *flags], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield next(found for line in process.stdout if (found := re.search(r"(http://\S+)\?token=(\S+)", line))).groups()
        finally:
            process.terminate()


@contextlib.contextmanager
def watched_page(browser, url, look="light", failing_requests=False):
    """A page in a new profile. Any console message, error, dialog or request to another host fails the test."""
    problems = []
    with browser.new_context(**LOOKS[look]) as context:
        context.set_default_timeout(60_000)
        page = context.new_page()

        def refuse(route):
            problems.append(f"request to {route.request.url}")
            route.abort()

        def note(message):
            if not (failing_requests and message.text.startswith("Failed to load resource")):
                problems.append(f"{message.type}: {message.text}")

        context.route(lambda requested: not requested.startswith(url), refuse)
        page.on("console", note)
        page.on("pageerror", lambda error: problems.append(f"uncaught: {error}"))
        page.on("dialog", lambda dialog: (problems.append("a dialog opened"), dialog.dismiss()))
        try:
            yield page, problems
        finally:
            print(*problems, sep="\n")
    assert problems == []


def screenshot(page, name):
    if folder := os.environ.get("ENGRAM_SCREENSHOTS"):
        page.screenshot(path=f"{folder}/{name}.png", full_page=True)


def settled(page, name):
    """The text of the page once it has loaded."""
    page.locator("main h1").wait_for()
    # A disclosure that is drawn open begins to load only with its toggle event, a moment later.
    wait_for("the page to load", lambda: page.locator("[aria-busy], details[open] > .stack:empty").count() == 0, seconds=120)
    screenshot(page, name)
    assert page.locator("[role=alert]").all_inner_texts() == []
    assert page.evaluate("() => document.documentElement.scrollWidth <= innerWidth"), f"{name} is wider than the window"
    return page.locator("main").inner_text()


def follow(page, link, name):
    shown = page.locator("main > div").element_handle()
    link.click()
    shown.wait_for_element_state("hidden")
    return settled(page, name)


def tab(page, title):
    return page.locator("nav").get_by_role("link", name=title)
