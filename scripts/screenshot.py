"""Make the README's picture from a real session on the testbed: `python -m scripts.screenshot`, as root."""

import os

from rich.console import Console
from rich.text import Text

from testbed.cluster import Testbed
from testbed.images.catalogue import TEST_IMAGES
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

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


def main() -> None:
    console = Console(record=True, width=125)
    with Testbed(f"screenshot-{os.getpid()}") as testbed:
        swarm = Swarm(testbed.renew(4, TEST_IMAGES))
        swarm.form()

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
    picture = console.export_svg(title="Raftswarm", code_format=_SVG, unique_id="session")
    (CHECKOUT / "docs" / "images" / "session.svg").write_text(picture)


if __name__ == "__main__":
    main()
