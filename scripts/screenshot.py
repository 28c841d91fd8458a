"""Make a picture for the README from a real cluster, as root: the web page (web) or a terminal (session)."""

import argparse
import os
import sys

from rich.console import Console
from rich.text import Text

from testbed import requirements
from testbed.browser import chromium
from testbed.cluster import Testbed
from testbed.demo import COMPOSE, REPLICAS, STACK
from testbed.errors import TestbedError
from testbed.images.catalogue import TEST_IMAGES
from testbed.layout import CHECKOUT
from testbed.site import Site
from testbed.swarm import Swarm

IMAGES = CHECKOUT / "docs" / "images"
_SETTLE_MS = 30_000  # until the nodes report their load after the start of the containers
# Rich's own template loads a font from the web.
_SVG = """\
<svg viewBox="0 0 {width} {height}" xmlns="http://www.w3.org/2000/svg">
<style>
text {{ font-family: monospace; font-size: {char_height}px }}
{styles}
</style>
<defs>{lines}</defs>
{chrome}
<g transform="translate({terminal_x}, {terminal_y})">{backgrounds}{matrix}</g>
</svg>
"""


def draw_session(_: Testbed, swarm: Swarm) -> None:
    """Record a terminal in which the example is deployed and the leader loses its power."""
    console = Console(record=True, width=125)

    def show(command: str) -> None:
        done = swarm.hosts[1].run(["sh", "-c", f"cd {CHECKOUT}/examples/rnn && {command}"], timeout_s=180)
        console.print(Text.assemble(("$ ", "green"), (command, "bold white")))
        console.print(Text(done.stdout.rstrip()), no_wrap=True, overflow="ellipsis")

    show("swarm-cli up --quiet")
    show("swarm-cli ps")
    console.print(Text("\n# n1, the leader, loses its power", "yellow"))
    swarm.hosts[0].power_off()
    swarm.wait(lambda: "Down" in swarm.cli("node", "ls").stdout, "the loss of n1", 60)
    swarm.wait_running("rnn", 8)
    show("swarm-cli node ls")
    show("swarm-cli service ls")
    show("curl -s http://n4:8080")
    (IMAGES / "session.svg").write_text(console.export_svg(title="Raftswarm", code_format=_SVG, unique_id="session"))


def draw_web(testbed: Testbed, swarm: Swarm) -> None:
    """Photograph the web page while the example runs and a node is down. Hosts show this machine's load."""
    swarm.cli("stack", "deploy", "-c", COMPOSE, STACK, timeout_s=180)
    swarm.hosts[-1].power_off()
    swarm.wait_ready(len(swarm.hosts) - 1)
    swarm.wait_running(STACK, sum(REPLICAS.values()), timeout_s=180)
    with chromium() as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 810}, device_scale_factor=1.5)
        page.goto(Site(testbed, swarm).link())
        page.get_by_role("heading", name="Cluster").wait_for()
        page.wait_for_timeout(_SETTLE_MS)
        page.screenshot(path=IMAGES / "web.png")


def main() -> None:
    pictures = {"web": draw_web, "session": draw_session}
    parser = argparse.ArgumentParser(prog="scripts/screenshot", description=__doc__)
    parser.add_argument("picture", nargs="?", choices=pictures, default="web", help="default: web")
    draw = pictures[parser.parse_args().picture]
    requirements.check()
    with Testbed(f"screenshot-{os.getpid()}") as testbed:
        swarm = Swarm(testbed.renew(4, TEST_IMAGES))
        swarm.form()
        draw(testbed, swarm)


if __name__ == "__main__":
    try:
        main()
    except TestbedError as error:
        sys.exit(f"screenshot: {error}")
