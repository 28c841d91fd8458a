"""`python -m bench NAME` runs `python -m bench.NAME`, and ends without a traceback after Ctrl-C."""

import runpy
import signal
import sys

if __name__ == "__main__":
    try:
        runpy.run_module(f"bench.{sys.argv.pop(1)}", run_name="__main__", alter_sys=True)
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
