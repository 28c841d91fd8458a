"""The command `scripts/release`."""

import argparse
import os
import signal
import subprocess
import sys
from collections.abc import Sequence

from distribution.release import ReleaseError
from distribution.release.clone import Clone
from distribution.release.procedure import release, run_steps
from distribution.release.progress import Progress
from distribution.release.steps import Step, builds, checks, preparations, soaks
from testbed.images.catalogue import cache_folder
from testbed.layout import CHECKOUT

_DESCRIPTION = """\
Builds the packages and the manual, and runs the tests marked `soak` and the short form of each soak. When all have
passed, it fills dist/release and tags the commit in this clone. It needs root, and three to six hours on two cores.
After an interruption, the same command continues. See docs/internals/testing.md#making-a-release.
"""


def main() -> None:
    options = _options()
    clone = Clone(CHECKOUT)
    progress = Progress(clone, cache_folder().with_name("release"))
    if options.list:
        print(progress.report(_steps(progress, options.words)), end="")
        return
    if obstacle := subprocess.check_output([CHECKOUT / "scripts/setup.d/obstacle"], text=True).strip():
        raise ReleaseError(f"the hosts of the tests cannot run, because {obstacle}")
    clone.require_unchanged()
    if not options.words:
        clone.require_taggable()
    steps = _steps(progress, options.words)
    os.umask(0o022)
    if subprocess.run([CHECKOUT / "scripts/setup", "test"], check=False).returncode:
        sys.exit(1)  # it has said why
    _treat_signals_as_ctrl_c()
    if options.words:
        run_steps(progress, steps, accept_skips=options.accept_skips)
        print("These steps are done. Without words, scripts/release runs the others and tags.")
    else:
        release(progress, steps, accept_skips=options.accept_skips)


def _steps(progress: Progress, words: Sequence[str]) -> list[Step]:
    steps = [
        *checks(),
        *builds(progress.clone.version, progress.files),
        *preparations(),
        *soaks(),
    ]
    for word in words:
        if not any(word in step.name for step in steps):
            raise ReleaseError(f"no step has '{word}' in its name: scripts/release --list shows all")
    return [step for step in steps if not words or any(word in step.name for word in words)]


def _treat_signals_as_ctrl_c() -> None:
    signal.signal(signal.SIGINT, signal.default_int_handler)  # or the steps of a background job would ignore it
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # as nohup sets it
        signal.signal(signal.SIGHUP, signal.default_int_handler)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/release", description=_DESCRIPTION)
    parser.add_argument("words", nargs="*", metavar="WORD", help="only the steps with this in their names, and no tag")
    parser.add_argument("--list", action="store_true", help="print the steps and their results, and run nothing")
    parser.add_argument("--accept-skips", action="store_true", help="tag although tests were skipped, and name them")
    return parser.parse_args()


try:
    main()
except (ReleaseError, OSError) as error:
    sys.exit(f"release: {error}")
except KeyboardInterrupt:
    print("\nrelease: interrupted: the same command continues", file=sys.stderr)
    sys.exit(128 + signal.SIGINT)
