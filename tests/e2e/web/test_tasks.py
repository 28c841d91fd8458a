"""A task's page: its log, a shell, its processes, and why it does not start."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit
from tests.e2e.web.services import scripted_service

pytestmark = pytest.mark.soak

MARKUP = "<script>alert(1)</script>"
# More lines than the page keeps. Docker cuts the long line into frames.
PRINTER = rf"""
echo the very first; seq 6000
echo '{MARKUP}'; printf '\033[31mred\033[0m and \377 broken\n'
yes é | head -n 20000 | tr -d '\n'; echo
echo ready; exec sleep 9999
"""
COUNTER = "i=0; while :; do i=$((i+1)); echo tick $i; sleep 0.1; done"
EXPOSE_SOCKET = "WebSocket = class extends WebSocket { constructor(...all) { super(...all); window.socket = this } }"


@pytest.fixture(scope="module")
def printer(swarm: Swarm) -> Iterator[str]:
    """The path of a task that has printed all kinds of lines."""
    with scripted_service(swarm, "printer", PRINTER):
        yield "/tasks/printer.1"


def downloaded_lines(page: Page) -> list[str]:
    with page.expect_download() as saved:
        page.get_by_role("button", name="Download").click()
    return saved.value.path().read_text().splitlines()


def test_a_log_stays_text_and_is_searched_and_downloaded_whole(page: Page, printer: str) -> None:
    page.goto(printer)
    texts = page.locator(".log-text")
    expect(texts.last).to_have_text("ready")
    shortened = "é" * 2000 + "Show 18,000 more characters"
    assert texts.all_text_contents()[-4:-1] == [MARKUP, "red and \ufffd broken", shortened]

    page.get_by_label("Search the log").fill("ALERT(")
    expect(texts).to_have_text([MARKUP])
    assert_accessible(page)
    page.get_by_label("Search the log").fill("RED and")  # a colour ends between the words
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    expect(texts).to_have_text(["red and \ufffd broken"])
    page.get_by_label("Search the log").fill("very first")  # before the lines that were loaded
    expect(texts).to_have_text(["the very first"])

    assert [line.partition(" | ")[2] for line in downloaded_lines(page)] == ["the very first"]

    page.get_by_label("Search the log").fill("")
    expect(texts.last).to_have_text("ready")
    whole = ["the very first", *map(str, range(1, 6001)), MARKUP, "red and \ufffd broken", "é" * 20000, "ready"]
    assert [line.partition(" | ")[2] for line in downloaded_lines(page)] == whole


def test_following_pauses_on_scrolling_and_loses_nothing_in_a_reconnect(page: Page, swarm: Swarm) -> None:
    page.add_init_script(EXPOSE_SOCKET)
    texts = page.locator(".log-text")
    with scripted_service(swarm, "counter", f"seq 100; {COUNTER}"):
        page.goto("/tasks/counter.1")
        expect(texts.last).to_contain_text("tick")
        page.get_by_role("log").evaluate("box => box.scrollBy(0, -200)")
        follow = page.get_by_role("button", name="Follow new lines")
        expect(follow).to_be_visible()
        held = texts.last.inner_text()
        with page.expect_websocket():
            page.evaluate("socket.close()")
        expect(page.locator(".log-state")).to_contain_text("Live")
        assert texts.last.inner_text() == held

        follow.click()
        expect(texts.last).not_to_have_text(held)
        expect(texts.last).not_to_have_text(texts.last.inner_text())
        ticks = [int(text.split()[1]) for text in texts.all_text_contents() if text.startswith("tick")]
        assert ticks == list(range(ticks[0], ticks[-1] + 1))


def test_a_shell_is_typed_into_resized_and_left(page: Page, printer: str) -> None:
    page.goto(f"{printer}/shell")
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("#")
    page.keyboard.insert_text(r"printf '\033[38;2;255;170;0m%s\033[0m\n' sum=$((6*7))")
    page.keyboard.press("Enter")
    expect(screen.get_by_text("sum=42")).to_have_css("color", "rgb(255, 170, 0)")
    assert_accessible(page)

    page.set_viewport_size(PHONE)
    page.keyboard.insert_text("until [ $(stty size | cut -d' ' -f2) -lt 60 ]; do sleep 0.1; done; ")
    page.keyboard.type("exit 3\n")
    expect(page.get_by_text("The shell ended with exit code 3.")).to_be_visible()
    assert_fits(page)
    page.keyboard.press("Shift+Tab")
    expect(page.get_by_label("Screen reader")).to_be_focused()

    page.get_by_label("Program").fill("/no/shell")
    page.get_by_role("button", name="Start again").click()
    expect(page.get_by_role("alert")).to_contain_text("/no/shell")


def test_a_viewer_sees_processes_and_no_shell(visit: Visit, printer: str) -> None:
    page = visit("viewer")
    page.goto(f"{printer}/processes")
    expect(page.get_by_role("table", name="Processes")).to_contain_text("sleep (withheld)")
    expect(page.get_by_role("table", name="Processes")).not_to_contain_text("sleep 9999")
    expect(page.get_by_role("link", name="Shell")).to_have_count(0)


def test_a_task_that_does_not_start_shows_why_and_the_lines_of_the_last_attempt(page: Page, swarm: Swarm) -> None:
    with scripted_service(swarm, "crasher", "echo opening; echo no database; exit 7", "--restart-delay", "1h"):
        page.goto("/tasks/crasher.1")
        expect(page.locator(".notice", has_text="Exited with code 7")).to_be_visible()
        expect(page.get_by_role("log")).to_contain_text("opening")

        page.get_by_role("link", name=re.compile(r"Attempts \(\d")).click()
        page.get_by_role("table", name="Attempts").get_by_role("row").last.get_by_role("link").first.click()
        expect(page.locator(".page-head")).to_contain_text("exit code 7")
        expect(page.get_by_role("link", name="Show the latest attempt")).to_be_visible()
        expect(page.locator(".log-text")).to_have_text(["opening", "no database"])
    expect(page.get_by_text("no longer keeps this task")).to_be_visible()
    expect(page.locator(".log-text")).to_have_text(["opening", "no database"])
    page.reload()
    expect(page.locator(".log-text")).to_have_text(["opening", "no database"])
