"""The second half of a machine's reboot. Its launcher runs `python -m testbed.boot_again TESTBED ROOT MACHINE`."""

import sys
from pathlib import Path

from testbed.cluster import Testbed

if __name__ == "__main__":
    testbed, root, machine = sys.argv[1:]
    Testbed(testbed, Path(root)).boot_again(machine)
